package proof

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// This file runs random transactions concurrently, and records their history.

// The documented limits of transactions.
const (
	reservedAttempt = 3           // from this attempt on, a transaction always holds a reservation
	minLease        = time.Second // of a reservation
	maxOverruns     = 2           // attempts that outlast their reservation
	maxExpiries     = 8           // attempts that fail because a value has expired

	// maxTurnWait is how long a group commit may wait for the functions of transactions.
	maxTurnWait = 20 * time.Millisecond
)

// A txHistory records the transactions of a bucket.
type txHistory struct {
	seed         uint64
	ttl          time.Duration // of the bucket
	limitMarkers bool          // the bucket writes them
	lacksFlags   bool          // its log cannot record that a deadline is inherited
	hot          bool          // many goroutines contend for the keys, and functions do not sleep
	start        txState       // the state of the bucket before the first transaction

	newest atomic.Uint64 // the greatest revision that a transaction has returned

	mu        sync.Mutex          // guards the fields below
	delivered map[uint64]kv.Entry // by a watcher, by revision
	done      []txRecord
	events    map[txEvent]int // may be nil
}

// A txEvent is an outcome of an attempt. The tests count events to check their coverage.
type txEvent struct {
	kind    string
	attempt int // reservedAttempt also stands for all later attempts
}

var txEventKinds = []string{"commit", "intermediate write", "conflict", "expiry", "deadline"}

// A txRecord describes the last attempt of a transaction.
type txRecord struct {
	revision uint64    // that Transact returned
	writes   int       // the number of its revisions
	after    uint64    // a revision that was acknowledged before the transaction began
	began    time.Time // when the function was called
	returned time.Time // when Transact returned
	retried  bool      // it is not the first attempt
	steps    []txStep
}

// run runs random transactions in several goroutines.
func (h *txHistory) run(t *testing.T, b *kv.Bucket) {
	const transactions = 25 // of each goroutine
	goroutines := uint64(6)
	if h.hot {
		goroutines = 16
	}
	h.delivered = map[uint64]kv.Entry{}
	w, err := b.Watch(t.Context(), ">", kv.UpdatesOnly(), kv.EveryRevision(1e6))
	require.NoError(t, err)
	defer w.Stop()
	go h.recordRevisions(w)

	var running sync.WaitGroup
	for id := range goroutines {
		rng := rand.New(rand.NewPCG(h.seed, id))
		running.Go(func() {
			for range transactions {
				h.transact(t, b, rng)
				if rng.IntN(3) == 0 && !h.hot {
					time.Sleep(randomMillis(rng, 1500))
				}
			}
		})
	}
	running.Wait()
	synctest.Wait() // for the watcher
}

// randomMillis returns a duration of less than n milliseconds.
func randomMillis(rng *rand.Rand, n int) time.Duration {
	return time.Duration(rng.IntN(n)) * time.Millisecond
}

// recordRevisions records the revisions that a watcher delivers, until it stops.
func (h *txHistory) recordRevisions(w *kv.Watcher) {
	for e, err := range w.Events(context.Background()) {
		if err != nil || e.Gone {
			continue
		}
		h.mu.Lock()
		h.delivered[e.Revision] = e.Entry
		h.mu.Unlock()
	}
}

// putRandom writes a random value outside any transaction.
func (h *txHistory) putRandom(t *testing.T, b *kv.Bucket, key string, rng *rand.Rand) {
	value := fmt.Sprint(rng.Uint32())
	r := txRecord{
		after:  h.newest.Load(),
		writes: 1,
		steps:  []txStep{{do: "put", key: key, value: value, answer: value}},
	}
	var err error
	r.revision, err = b.PutString(t.Context(), key, value)
	require.NoError(t, err)
	h.add(r)
}

// A txPlan is the random behavior of the function of a transaction.
type txPlan struct {
	steps      int
	readOnly   bool
	slow       bool // it sleeps between some steps
	aborts     bool // it returns errAbort
	obstructed bool // most of its first maxObstructed attempts fail
	timeout    time.Duration
}

const maxObstructed = 4

var errAbort = errors.New("aborted by the test")

func (h *txHistory) randomPlan(rng *rand.Rand) txPlan {
	plan := txPlan{
		steps:      1 + rng.IntN(5),
		readOnly:   rng.IntN(4) == 0,
		slow:       rng.IntN(3) == 0 && !h.hot,
		aborts:     rng.IntN(10) == 0,
		obstructed: rng.IntN(3) == 0,
		timeout:    time.Hour,
	}
	if plan.obstructed || rng.IntN(4) == 0 {
		plan.timeout = time.Millisecond + randomMillis(rng, 8000)
	}
	return plan
}

// runSteps runs random steps in a transaction, and records them in r.
func (plan txPlan) runSteps(tx *kv.Tx, rng *rand.Rand, r *txRecord) error {
	r.began = time.Now()
	r.steps = nil
	for range plan.steps {
		s := randomStep(rng, plan.readOnly, r.steps)
		if err := s.run(tx); err != nil {
			return err
		}
		r.steps = append(r.steps, s)
		yield()
		if plan.slow && rng.IntN(3) == 0 {
			time.Sleep(randomMillis(rng, 1000))
		}
	}
	return nil
}

// transact runs a random transaction, or sometimes a plain write.
func (h *txHistory) transact(t *testing.T, b *kv.Bucket, rng *rand.Rand) {
	if rng.IntN(5) == 0 {
		h.putRandom(t, b, oneOf(rng, txKeys...), rng)
		return
	}
	plan := h.randomPlan(rng)
	ctx, cancel := context.WithTimeout(t.Context(), plan.timeout)
	defer cancel()
	deadline, _ := ctx.Deadline()

	r := txRecord{after: h.newest.Load()}
	attempt := 0
	longRetries := 0 // retries that took long enough to outlast a reservation
	var lastReturn time.Time
	revision, err := b.Transact(ctx, func(tx *kv.Tx) error {
		require.False(t, time.Now().After(deadline), "the function is called after the deadline")
		attempt++
		r.retried = attempt > 1
		defer func() {
			lastReturn = time.Now()
			if attempt > 1 && lastReturn.Sub(r.began) >= minLease {
				longRetries++
			}
		}()
		if err := plan.runSteps(tx, rng, &r); err != nil {
			return err
		}
		if plan.obstructed && attempt <= maxObstructed {
			h.obstruct(ctx, t, b, tx, rng, attempt)
		}
		if plan.aborts {
			r.revision = tx.Revision()
			return errAbort
		}
		return nil
	})
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		late := min(time.Since(deadline), time.Since(lastReturn))
		require.LessOrEqual(t, late, maxTurnWait, "seed %d", h.seed)
		return
	case errors.Is(err, kv.ErrConflict):
		// Under contention the second attempt can hold a reservation too, so three may be enough.
		require.True(t, longRetries >= maxOverruns || attempt >= maxExpiries,
			"seed %d: after %d attempts, %d of them long retries: %v", h.seed, attempt, longRetries, err)
		return
	case plan.aborts:
		require.Equal(t, errAbort, err)
	default:
		require.NoError(t, err)
		r.revision = revision
		published, intermediate := splitWrites(r.steps)
		r.writes = len(published)
		h.count("commit", attempt)
		if len(intermediate) > 0 {
			h.count("intermediate write", attempt)
		}
	}
	h.add(r)
}

// obstruct usually tries to prevent an attempt from committing. If the attempt commits regardless,
// the replay checks that this was correct.
func (h *txHistory) obstruct(
	ctx context.Context, t *testing.T, b *kv.Bucket, tx *kv.Tx, rng *rand.Rand, attempt int,
) {
	switch choice := rng.IntN(10); {
	case choice < 6: // with a reservation, this write waits until the lease expires
		key := oneOf(rng, txKeys...)
		_, _ = tx.Get(key) // adds the key to the read set
		h.putRandom(t, b, key, rng)
		h.count("conflict", attempt)
	case choice < 8:
		for e, err := range tx.Entries(">") {
			if err == nil && e.Revision > 0 && !e.Expires.IsZero() {
				time.Sleep(time.Until(e.Expires))
				h.count("expiry", attempt)
				break
			}
		}
	case choice < 9:
		<-ctx.Done()
		h.count("deadline", attempt)
	}
}

// count counts an event of an attempt.
func (h *txHistory) count(kind string, attempt int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.events != nil {
		h.events[txEvent{kind, min(attempt, reservedAttempt)}]++
	}
}

// add records a transaction that has just returned.
func (h *txHistory) add(r txRecord) {
	h.mu.Lock()
	defer h.mu.Unlock()
	r.returned = time.Now()
	h.done = append(h.done, r)
	h.newest.Store(max(h.newest.Load(), r.revision))
}

// A txStep is a call of a method of Tx, with its result.
type txStep struct {
	do      string
	key     string // or the pattern of a listing
	value   string
	ttl     time.Duration
	keepTTL bool
	limit   int
	reverse bool
	answer  string // for a write, the new value or rejected
}

// Answers of steps.
const (
	notFound = "none"
	rejected = "rejected"
)

var txKeys = []string{"a", "b", "x.1", "x.2", "x.3", "x.4", "y.1", "y.2"}

// oneOf returns a random element.
func oneOf[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// randomStep returns a step to follow the earlier ones. It often uses one of their keys again.
func randomStep(rng *rand.Rand, readOnly bool, earlier []txStep) txStep {
	s := txStep{
		do:  oneOf(rng, "get", "list", "put", "delete", "purge", "create", "update", "edit"),
		key: oneOf(rng, txKeys...),
	}
	if len(earlier) > 0 && rng.IntN(3) == 0 {
		if other := oneOf(rng, earlier...); other.do != "list" {
			s.key = other.key
		}
	}
	if readOnly {
		s.do = oneOf(rng, "get", "list")
	}
	if s.do == "list" {
		s.key = oneOf(rng, ">", "x.*", "y.>", "*", "x.1")
		s.limit = rng.IntN(4)
		s.reverse = rng.IntN(2) == 0
	} else {
		s.ttl = time.Duration(rng.IntN(3)*rng.IntN(2)) * time.Second
		s.keepTTL = rng.IntN(4) == 0
	}
	s.value = fmt.Sprint(rng.Uint32())
	if s.operation() != kv.Put {
		s.value = ""
	}
	return s
}

// operation returns the operation of a step that writes.
func (s *txStep) operation() kv.Operation {
	switch s.do {
	case "delete":
		return kv.Delete
	case "purge":
		return kv.Purge
	}
	return kv.Put
}

// writes reports whether the step is a write that was accepted.
func (s *txStep) writes() bool { return s.do != "get" && s.do != "list" && s.answer != rejected }

// run runs the step, and sets its answer. An error stops the transaction.
func (s *txStep) run(tx *kv.Tx) error {
	switch s.do {
	case "get":
		return s.get(tx)
	case "list":
		return s.list(tx)
	}
	err := s.write(tx)
	if errors.Is(err, kv.ErrKeyExists) || errors.Is(err, kv.ErrKeyNotFound) {
		s.answer = rejected
		return nil
	}
	s.answer = s.value
	return err
}

func (s *txStep) get(tx *kv.Tx) error {
	e, err := tx.Get(s.key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		s.answer = notFound
		return nil
	}
	s.answer = fmt.Sprintf("%s@%d", e.Value, e.Revision)
	return err
}

func (s *txStep) list(tx *kv.Tx) error {
	var opts []kv.ListOption
	if s.limit > 0 {
		opts = append(opts, kv.Limit(s.limit))
	}
	if s.reverse {
		opts = append(opts, kv.Reverse())
	}
	for e, err := range tx.Entries(s.key, opts...) {
		if err != nil {
			return err
		}
		s.answer += fmt.Sprintf("%s=%s@%d ", e.Key, e.Value, e.Revision)
	}
	return nil
}

func (s *txStep) write(tx *kv.Tx) error {
	var opts []kv.PutOption
	if s.ttl > 0 {
		opts = append(opts, kv.KeyTTL(s.ttl))
	}
	if s.keepTTL {
		opts = append(opts, kv.KeepTTL())
	}
	switch s.do {
	case "delete":
		return tx.Delete(s.key)
	case "purge":
		return tx.Purge(s.key)
	case "create":
		return tx.Create(s.key, []byte(s.value), opts...)
	case "edit":
		return tx.Edit(s.key, func(kv.Entry) ([]byte, error) { return []byte(s.value), nil }, opts...)
	case "update": // only if the key has a value
		e, err := tx.Get(s.key)
		if err != nil {
			return err
		}
		return tx.Update(s.key, []byte(s.value), e.Revision, opts...)
	}
	return tx.Put(s.key, []byte(s.value), opts...)
}
