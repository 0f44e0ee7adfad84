package engine

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/keylock"
	"github.com/revkv/kv/internal/engine/reservation"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

// A turnRig is a durable engine whose appends take minTurnBudget, so that its budget is constant.
type turnRig struct {
	*Engine
	ctx     context.Context // of all calls
	cancel  func()
	locks   keylock.Table
	appends []string // the key and the first byte of the value of each record
}

// A rigCall is an Edit or a transaction. It writes a digit, and a rigFunc changes that write.
type (
	rigCall func(r *turnRig) error
	rigFunc func(r *turnRig, tx *Tx, w *Write) // tx is nil in an Edit
)

func withTurnRig(t *testing.T, c Config, test func(t *testing.T, r *turnRig)) {
	synctest.Test(t, func(t *testing.T) {
		c.Depth = 1
		e, log := durable(c)
		r := &turnRig{Engine: e}
		r.ctx, r.cancel = context.WithCancel(t.Context())
		log.hook = func(records []store.Record, _ []uint64) error {
			var writes []string
			for _, record := range records {
				writes = append(writes, fmt.Sprintf("%s%.1s", record.Key, record.Value))
			}
			if writes != nil {
				r.appends = append(r.appends, strings.Join(writes, " "))
			}
			time.Sleep(minTurnBudget)
			return nil
		}
		test(t, r)
		require.NoError(t, e.flush(t.Context()))
		require.NoError(t, invariants(e))
		require.Empty(t, e.queuedKeys.writes)
	})
}

// together queues calls in order for one group, and returns when each of them has returned.
func (r *turnRig) together(calls ...rigCall) (took []time.Duration, errs []error) {
	took, errs = make([]time.Duration, len(calls)), make([]error, len(calls))
	began := time.Now()
	var all sync.WaitGroup
	r.queue.Lock()
	for i, call := range calls {
		all.Go(func() {
			errs[i] = call(r)
			took[i] = time.Since(began)
		})
		synctest.Wait()
	}
	r.queue.Unlock()
	all.Wait()
	return took, errs
}

// rigEdit is an Edit of the key "n" that makes one attempt.
func rigEdit(digit byte, functions ...rigFunc) rigCall {
	return func(r *turnRig) error {
		ed, err := r.BeginEdit(r.ctx, &r.locks, "n", time.Hour)
		if err != nil {
			return err
		}
		defer ed.End()
		old := ed.BeginAttempt()
		if old == nil {
			old = r.Newest("n")
		}
		w := &ed.Writes()[0]
		*w = Write{Op: store.Put, Key: "n", Value: []byte{'0' + digit}, If: rule.IfNewest, Revision: revisionOf(old)}
		for _, f := range functions {
			ed.Run(func() { f(r, nil, w) })
		}
		_, err = ed.Commit(r.ctx)
		return err
	}
}

// rigTx is a transaction that writes the number of its attempt. Attempts with a number below
// firstToCommit return a conflict. Without a key it only reads.
func rigTx(key string, firstToCommit byte, functions ...rigFunc) rigCall {
	return func(r *turnRig) error {
		var attempt byte
		_, err := r.Transact(r.ctx, func(tx *Tx) error {
			attempt++
			w := Write{Op: store.Put, Key: key, Value: []byte{'0' + attempt}}
			for _, f := range functions {
				tx.RunEdit(func() { f(r, tx, &w) })
			}
			if key != "" {
				tx.Write(w)
			}
			if attempt < firstToCommit {
				return &TxConflict{}
			}
			return nil
		})
		return err
	}
}

// onAttempt limits a function to one attempt of a transaction.
func onAttempt(attempt byte, f rigFunc) rigFunc {
	return func(r *turnRig, tx *Tx, w *Write) {
		if w.Value[0] == '0'+attempt {
			f(r, tx, w)
		}
	}
}

// inLateAttempt calls f in the third attempt of a transaction, which is the first with a lease.
func (r *turnRig) inLateAttempt(f func(*Tx)) error {
	return rigTx("", 3, onAttempt(3, func(_ *turnRig, tx *Tx, _ *Write) { f(tx) }))(r)
}

// rigWork is the duration of a slow function. One fits the budget of a group, but two do not.
const rigWork = minTurnBudget * 3 / 5

func worksSlowly(*turnRig, *Tx, *Write) { time.Sleep(rigWork) }

// A write joins the group of its turn unless that would be wrong, or would delay the group.
func TestTurnsFormGroups(t *testing.T) {
	sized := func(size int) rigFunc {
		return func(_ *turnRig, _ *Tx, w *Write) {
			w.Value = append(w.Value, make([]byte, size-sizeOf([]Write{*w}))...)
		}
	}
	full, large := sized(maxTurnSize), sized(maxTurnSize+1)
	brief := func(_ *turnRig, _ *Tx, w *Write) { w.TTL = rigWork / 2 }
	expired := func(_ *turnRig, _ *Tx, w *Write) { w.Deadline = 1 }
	exits := func(*turnRig, *Tx, *Write) { runtime.Goexit() }
	readsN := func(_ *turnRig, tx *Tx, _ *Write) { tx.Get("n") }
	readsEngine := func(_ *turnRig, tx *Tx, _ *Write) { tx.ReadAll() }
	slowTurn := onAttempt(2, worksSlowly)
	const perGroup = maxGroup / maxTurnSize
	type calls = []rigCall
	for name, row := range map[string]struct {
		config Config
		calls  calls
		want   string
	}{
		"Edit after a large one":        {calls: calls{rigEdit(1, large), rigEdit(2), rigEdit(3)}, want: "n1, n2 n3"},
		"large Edit":                    {calls: calls{rigEdit(1), rigEdit(2, large)}, want: "n1, n2"},
		"Edit of an expired value":      {calls: calls{rigEdit(1, expired), rigEdit(2)}, want: "n1, n2"},
		"value expires in an Edit":      {calls: calls{rigEdit(1, brief), rigEdit(2, worksSlowly)}, want: "n1"},
		"Edit exits":                    {calls: calls{rigEdit(1), rigEdit(2, exits), rigEdit(3)}, want: "n1 n3"},
		"Edits use up the time":         {calls: calls{rigEdit(1), rigEdit(2, worksSlowly), rigEdit(3, worksSlowly), rigEdit(4)}, want: "n1 n2 n3, n4"},
		"Edits fill the group":          {calls: slices.Repeat(calls{rigEdit(1, full)}, perGroup+2), want: strings.Repeat("n1 ", perGroup) + "n1, n1"},
		"retries fill the group":        {calls: slices.Repeat(calls{rigTx("a", 2, full)}, perGroup+1), want: strings.Repeat("a2 ", perGroup-1) + "a2, a2"},
		"retries use up the time":       {calls: calls{rigTx("a", 2, slowTurn), rigTx("b", 2, slowTurn), rigTx("c", 2)}, want: "a2 b2, c2"},
		"first attempts conflict":       {calls: calls{rigTx("n", 1, readsN), rigTx("n", 1, readsN)}, want: "n1 n2"},
		"large retry":                   {calls: calls{rigEdit(1), rigTx("a", 2, onAttempt(2, large))}, want: "n1, a2"},
		"retry of a large attempt":      {calls: calls{rigEdit(1), rigTx("a", 2, readsN, large)}, want: "n1, a3"},
		"attempt reads the engine":      {calls: calls{rigEdit(1), rigTx("a", 2, readsN, onAttempt(1, readsEngine))}, want: "n1, a3"},
		"retry reads the engine":        {calls: calls{rigEdit(1), rigTx("a", 2, onAttempt(2, readsEngine))}, want: "n1, a3"},
		"retry exits":                   {calls: calls{rigTx("a", 2, onAttempt(2, exits)), rigTx("b", 2), rigTx("c", 2)}, want: "b2 c2"},
		"value expires in a retry":      {calls: calls{rigEdit(1, brief), rigTx("a", 2, readsN, slowTurn)}, want: "n1, a3"},
		"limit marker comes first":      {Config{MarkerTTL: time.Hour}, calls{rigEdit(1, brief), rigTx("n", 2, slowTurn)}, "n1, n n2"},
		"retry in a bucket that evicts": {Config{MaxBytes: 100, Evict: true}, calls{rigEdit(1), rigTx("a", 2, readsN)}, "n1, a3"},
	} {
		t.Run(name, func(t *testing.T) {
			withTurnRig(t, row.config, func(t *testing.T, r *turnRig) {
				r.together(row.calls...)
				require.Equal(t, row.want, strings.Join(r.appends, ", "))
			})
		})
	}
}

// A transaction waits for its group only if its result depends on that group.
func TestTurnNeedsNoGroup(t *testing.T) {
	withTurnRig(t, Config{}, func(t *testing.T, r *turnRig) {
		claim := r.reservations.NewTransaction()
		require.NoError(t, claim.Grant(r.ctx, new(reservation.Set), nil))
		claim.AddKey("reserved")
		beginReserved := func(r *turnRig) error {
			_, err := r.beginInTurn(r.ctx, []string{"reserved"}, 0)
			return err
		}
		took, errs := r.together(rigTx("", 2), beginReserved, rigTx("a", 2, onAttempt(2, worksSlowly)))
		require.Equal(t, []error{nil, errReserved, nil}, errs)
		require.Equal(t, []time.Duration{0, 0, rigWork + minTurnBudget}, took)

		closed, _ := durable(Config{Depth: 1})
		require.NoError(t, closed.Close(errClosed))
		_, err := closed.beginInTurn(r.ctx, nil, 0)
		require.Equal(t, errClosed, err)
	})
}

// The read of another goroutine waits for the function, and not for the append. That holds also if
// the function returns during a large commit, for which a cancelled Edit does not wait.
func TestReadWaitsOnlyForFunction(t *testing.T) {
	withTurnRig(t, Config{}, func(t *testing.T, r *turnRig) {
		read := func() {
			began := time.Now()
			assert.NoError(t, r.AwaitTurn(t.Context(), nil))
			assert.Equal(t, rigWork, time.Since(began))
			assert.False(t, r.MustAwaitTurn(nil))
		}
		worksDuringRead := func(*turnRig, *Tx, *Write) {
			go read()
			time.Sleep(rigWork)
		}
		r.together(rigEdit(1), rigEdit(2, worksDuringRead))
		r.together(rigEdit(1), rigTx("a", 2, onAttempt(2, worksDuringRead)))

		took, errs := r.together(rigEdit(1), rigEdit(2, func(*turnRig, *Tx, *Write) {
			assert.NoError(t, r.mu.LockLong(r.ctx))
			time.AfterFunc(rigWork, r.mu.Unlock)
			go read()
			time.Sleep(rigWork / 2)
			r.cancel()
		}))
		require.Equal(t, []error{nil, context.Canceled}, errs)
		require.Equal(t, rigWork/2, took[1])
	})
}

// After repeated stalls the leader ends a round when a read waits. It stops doing so after a while,
// and when the read was that of another goroutine.
func TestLeaderExpectsStalls(t *testing.T) {
	quiet := func(*turnRig, *Tx, *Write) {}
	reads := func(r *turnRig, _ *Tx, _ *Write) {
		go r.AwaitTurn(r.ctx, nil)
		assert.NoError(t, r.AwaitTurn(r.ctx, nil))
	}
	outlastsRead := func(r *turnRig, _ *Tx, _ *Write) {
		go r.AwaitTurn(r.ctx, nil)
		time.Sleep(4 * minTurnBudget)
	}
	const timeout = 2 * minTurnBudget
	withTurnRig(t, Config{}, func(t *testing.T, r *turnRig) {
		for i, round := range []struct {
			function rigFunc
			delay    time.Duration
		}{
			{reads, timeout}, {quiet, rigWork}, {reads, timeout},
			{reads, timeout}, {reads, rigWork}, {reads, rigWork},
			{reads, timeout}, {outlastsRead, rigWork}, {reads, timeout},
		} {
			took, _ := r.together(rigEdit(1, worksSlowly), rigEdit(2, worksSlowly, round.function))
			require.Equal(t, rigWork+round.delay+minTurnBudget, took[0], "round %d", i)
			time.Sleep(expectationBudgets * minTurnBudget * 2 / 5) // an expectation lasts for two rounds
		}
	})
}

// What the engine remembers about turns does not grow with the number of keys.
func TestTurnsForgetKeys(t *testing.T) {
	var s stalls
	var tx Tx
	for i := range maxSuspects + 1 {
		s.addSuspect(fmt.Sprint(i))
		tx.writes = append(tx.writes, Write{Key: fmt.Sprint(i)})
	}
	require.LessOrEqual(t, len(s.suspects), maxSuspects)

	var q queuedKeys
	q.enter(&tx)
	grown := reflect.ValueOf(q.writes).UnsafePointer()
	q.leave(&tx)
	require.NotEqual(t, grown, reflect.ValueOf(q.writes).UnsafePointer(), "a map never shrinks")
}

// A late attempt reserves what it has read and no more, and only new keys advance its snapshot.
// Its waits for the disk do not count against its lease.
func TestLateAttemptReservesItsReads(t *testing.T) {
	withTurnRig(t, Config{}, func(t *testing.T, r *turnRig) {
		keys := []string{"a", "b", "job.1", "job.2", "job.3"}
		for _, key := range keys {
			put(t, r.Engine, key, 0)
		}
		isFree := func(key string) bool { return !r.isReserved([]string{key}) }
		require.NoError(t, r.inLateAttempt(func(tx *Tx) {
			for _, key := range keys[:2] {
				r.queue.Lock()
				r.Submit(r.ctx, []Write{{Op: store.Delete, Key: key}}, func(uint64, error) {})
				time.AfterFunc(2*minLease, func() {
					assert.False(t, isFree(key))
					r.queue.Unlock()
				})
				require.Nil(t, tx.Get(key))
			}
			for v := range tx.List(&Range{Pattern: mustParse(t, "job.*"), Expected: 2}, true) {
				if v.Key == "job.2" {
					break
				}
			}
			none := tx.List(&Range{Pattern: mustParse(t, "none.*")}, true)
			require.Empty(t, slices.Collect(none))
			later := put(t, r.Engine, "later", 0)
			require.Equal(t, keys[:4], slices.DeleteFunc(slices.Clone(keys), isFree))

			require.Nil(t, tx.Get("a"))
			require.Empty(t, slices.Collect(none))
			require.Less(t, tx.Revision(), later)

			time.Sleep(2 * minLease)
			tx.Get("later")
			require.False(t, tx.lease.timer.Stop(), "a read has renewed an expired lease")
		}))
	})
}

// The snapshot of a late attempt does not advance once a read has expired, or its context is done.
func TestLateAttemptKeepsSnapshot(t *testing.T) {
	withTurnRig(t, Config{}, func(t *testing.T, r *turnRig) {
		require.NoError(t, r.inLateAttempt(func(tx *Tx) {
			put(t, r.Engine, "brief", minLease/2)
			deadline := time.Unix(0, tx.Get("brief").Deadline)
			put(t, r.Engine, "a", 0)
			time.Sleep(time.Until(deadline))
			require.Nil(t, tx.Get("a"))
		}))
		require.Equal(t, context.Canceled, r.inLateAttempt(func(tx *Tx) {
			put(t, r.Engine, "b", 0)
			r.queue.Lock()
			defer r.queue.Unlock()
			r.Submit(r.ctx, []Write{{Op: store.Delete, Key: "b"}}, func(uint64, error) {})
			r.cancel()
			require.Nil(t, tx.Get("b"))
		}))
	})
}
