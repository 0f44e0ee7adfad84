package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// This file contains the workloads of histories. They share one bucket with these groups of keys.
var (
	accounts = keysOf("account", 4) // their sum is constant
	doctors  = keysOf("doctor", 3)  // at least one is on duty
	nurses   = keysOf("nurse", 2)   // the same
	seats    = keysOf("seat", 6)    // at most maxSeats exist
	notes    = keysOf("note", 4)    // written without a read
)

const (
	maxSeats       = 2
	initialBalance = 10
	offDuty        = 0
	onDuty         = 1
)

func keysOf(group string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(group, ".", i))
	}
	return keys
}

// A client makes calls and records them.
type client struct {
	name        string
	history     *history
	random      *rand.Rand
	values      atomic.Int64 // how many it has made
	successes   atomic.Int64 // of its workload
	lastFailure atomic.Value // the time and error of the last call that failed without haste
}

func newRandom(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, seed)) }

// value returns a unique value that holds a number.
func (c *client) value(number int) string {
	return fmt.Sprintf("%d/%s/%d", number, c.name, c.values.Add(1))
}

func numberOf(value string) (number int) {
	_, _ = fmt.Sscanf(value, "%d/", &number) // 0 for an absent key
	return number
}

func (c *client) pick(keys []string) string { return keys[c.random.IntN(len(keys))] }

// errDeclined is the result of a function that decides against writing.
var errDeclined = errors.New("declined")

// outcomeOf returns what the error of a database promises.
func outcomeOf(err error) outcome {
	switch {
	case err == nil:
		return succeeded
	case errors.Is(err, kv.ErrOutcomeUnknown):
		return unknown
	}
	return discarded
}

// An attempt is one call of a transaction's function. After an error, its methods do nothing.
type attempt struct {
	*client
	tx   *kv.Tx
	call *call
	err  error
}

// transact runs a transaction and records all its attempts.
func (c *client) transact(ctx context.Context, b *kv.Bucket, f func(*attempt) error) error {
	current := c.history.begin(c.name)
	last, err := b.Transact(ctx, func(tx *kv.Tx) error {
		if len(current.reads)+len(current.writes) > 0 {
			c.history.end(current, discarded, 0)
			current = &call{client: c.name, began: current.began}
		}
		a := &attempt{client: c, tx: tx, call: current}
		if err := f(a); a.err == nil {
			return err
		}
		return a.err
	})
	if errors.Is(err, errDeclined) { // the reads that have caused it must be current
		err = nil
	}
	c.history.end(current, outcomeOf(err), last)
	return err
}

func versionOf(e kv.Entry) version { return version{e.Key, string(e.Value), e.Revision} }

func (a *attempt) get(key string) (number int) {
	if a.err != nil {
		return 0
	}
	e, err := a.tx.Get(key)
	if a.err = err; err != nil {
		return 0
	}
	a.call.reads = append(a.call.reads, versionOf(e))
	return numberOf(string(e.Value))
}

// list reads a group as a range, and returns the keys that exist.
func (a *attempt) list(group []string) (keys []string) {
	if a.err != nil {
		return nil
	}
	prefix, _, _ := strings.Cut(group[0], ".")
	for e, err := range a.tx.Entries(prefix + ".*") {
		if a.err = err; err != nil {
			return nil
		}
		a.call.reads = append(a.call.reads, versionOf(e))
		keys = append(keys, e.Key)
	}
	for _, key := range group {
		if !slices.Contains(keys, key) {
			a.call.reads = append(a.call.reads, version{key: key})
		}
	}
	return keys
}

func (a *attempt) put(key string, number int) {
	if a.err == nil {
		value := a.value(number)
		a.call.writes = append(a.call.writes, version{key: key, value: value})
		a.err = a.tx.PutString(key, value)
	}
}

func (a *attempt) delete(key string) {
	if a.err == nil {
		a.call.writes = append(a.call.writes, version{key: key})
		a.err = a.tx.Delete(key)
	}
}

func fill(a *attempt) error {
	for _, key := range accounts {
		a.put(key, initialBalance)
	}
	for _, key := range slices.Concat(doctors, nurses, notes) {
		a.put(key, onDuty)
	}
	return nil
}

// transfer writes the keys that it reads. Without key guards, it loses updates.
func transfer(a *attempt) error {
	order := a.random.Perm(len(accounts))
	from, to := accounts[order[0]], accounts[order[1]]
	amount := 1 + a.random.IntN(initialBalance/2)
	source, target := a.get(from), a.get(to)
	if source < amount {
		return errDeclined
	}
	a.put(from, source-amount)
	a.put(to, target+amount)
	return nil
}

// changeShift takes one member of a group off duty if another one stays, and otherwise puts one on
// duty. It is prone to write skew.
func changeShift(a *attempt, group []string) {
	member, others := a.pick(group), 0
	duty := offDuty
	for _, key := range group {
		if number := a.get(key); key != member {
			others += number
		} else if number == offDuty {
			duty = onDuty
		}
	}
	if others == 0 {
		duty = onDuty
	}
	a.put(member, duty)
}

// changeDoctor reads more keys than it writes, so it needs the stream guard.
func changeDoctor(a *attempt) error {
	changeShift(a, doctors)
	return nil
}

// changeNurse also writes a note, whose message guards the key that is only read.
func changeNurse(a *attempt) error {
	changeShift(a, nurses)
	a.put(a.pick(notes), 0)
	return nil
}

// reserve takes a seat if few are taken, and otherwise frees one. It is prone to phantoms.
func reserve(a *attempt) error {
	if taken := a.list(seats); len(taken) >= maxSeats {
		a.delete(a.pick(taken))
	} else {
		a.put(a.pick(seats), 0)
	}
	return nil
}

// audit reads all keys.
func audit(a *attempt) error {
	for _, group := range [][]string{accounts, doctors, nurses, seats, notes} {
		a.list(group)
	}
	return nil
}

// writeSingle makes one of the writes that are not called transactions.
func (c *client) writeSingle(ctx context.Context, b *kv.Bucket) (err error) {
	key, value := c.pick(notes), c.value(0)
	call := c.history.begin(c.name)
	call.writes = []version{{key: key, value: value}}
	var last uint64
	switch c.random.IntN(4) {
	case 0:
		last, err = b.PutString(ctx, key, value)
	case 1:
		other := version{key: c.pick(doctors), value: c.value(onDuty)}
		call.writes = append(call.writes, other)
		var revisions []uint64
		revisions, err = b.Apply(ctx, kv.PutOp(key, []byte(value)), kv.PutOp(other.key, []byte(other.value)))
		if err == nil {
			last = revisions[1]
		}
	case 2:
		var old kv.Entry
		if old, err = b.Get(ctx, key); err == nil {
			call.reads = []version{versionOf(old)}
			last, err = b.Update(ctx, key, []byte(value), old.Revision)
		}
	case 3:
		last, err = b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
			call.reads = []version{versionOf(old)}
			call.writes[0].value = c.value(0)
			return []byte(call.writes[0].value), nil
		})
	}
	c.history.end(call, outcomeOf(err), last)
	return err
}

// getFresh reads a key of a database whose reads include all acknowledged writes.
func (c *client) getFresh(ctx context.Context, b *kv.Bucket) error {
	call := c.history.begin(c.name)
	e, err := b.Get(ctx, c.pick(notes))
	if err == nil {
		call.reads = []version{versionOf(e)}
		c.history.end(call, fresh, 0)
	}
	return err
}

// endPlain records a write of the plain client. Its errors promise nothing: even a rejection can come
// from a deposed leader, while the new one stores the write.
func (c *client) endPlain(call *call, revision uint64, err error) {
	if err != nil {
		c.history.end(call, unknown, 0)
		return
	}
	c.history.end(call, succeeded, revision)
}

// plainTimeout is short, because a plain client does not notice that its request is lost.
const plainTimeout = 2 * time.Second

func (c *client) putPlain(ctx context.Context, b jetstream.KeyValue, key string) error {
	ctx, cancel := context.WithTimeout(ctx, plainTimeout)
	defer cancel()
	call := c.history.begin(c.name)
	call.writes = []version{{key: key, value: c.value(0)}}
	revision, err := b.PutString(ctx, key, call.writes[0].value)
	c.endPlain(call, revision, err)
	return err
}

// touchPlain rewrites an account with compare-and-swap.
func (c *client) touchPlain(ctx context.Context, b jetstream.KeyValue) error {
	ctx, cancel := context.WithTimeout(ctx, plainTimeout)
	defer cancel()
	call := c.history.begin(c.name)
	old, err := b.Get(ctx, c.pick(accounts))
	if err != nil {
		return err
	}
	value := c.value(numberOf(string(old.Value())))
	call.reads = []version{{old.Key(), string(old.Value()), old.Revision()}}
	call.writes = []version{{key: old.Key(), value: value}}
	revision, err := b.Update(ctx, old.Key(), []byte(value), old.Revision())
	c.endPlain(call, revision, err)
	return err
}

// burstPlain overwrites each note twice at once, so that consumers skip revisions.
func (c *client) burstPlain(ctx context.Context, b jetstream.KeyValue) error {
	keys := slices.Concat(notes, notes)
	errs := make([]error, len(keys))
	var running sync.WaitGroup
	for i, key := range keys {
		running.Go(func() { errs[i] = c.putPlain(ctx, b, key) })
	}
	running.Wait()
	return errors.Join(errs...)
}
