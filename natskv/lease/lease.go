// Package lease gives one of several processes the right to do something: a lock that expires, and
// the election of a leader. It works on any jetstream.KeyValue, so the same code runs in a test, in one
// process and on a NATS cluster.
//
//	l, err := lease.Acquire(ctx, bucket, "report", lease.Options{Holder: "node-1", TTL: 15 * time.Second})
//	defer l.Release(ctx)
//	work(l.Context(), l.Token())
//
// # How it works
//
// The holder writes the key three times per TTL. Other candidates take the key with a compare-and-swap when
// it is free, or has not changed for a TTL and a tenth by their own clocks. So clocks need not agree, only run at about
// the same speed. The bucket needs no TTL. If it has one, that must be longer than those of its leases.
//
// # Fencing
//
// A holder that was paused, or cut off, may believe for a moment that it still has the lease. So each
// lease has a token, which is greater than those of all earlier leases of the key. Send it along with every
// order. A receiver that carries out orders with [Fence.Do] rejects those of a deposed holder.
//
// A Fence is in the memory of one process. If the holder changes a key of a bucket, no process is the
// receiver. Then store the token in the value, and let a compare-and-swap reject older ones. Package
// natskv/typed does that with Edit:
//
//	_, err = reports.Edit(ctx, "report", func(old typed.Entry[Report]) (Report, error) {
//		if old.Value.Token > l.Token() {
//			return Report{}, lease.ErrLost // a later holder has written
//		}
//		return Report{Token: l.Token(), Text: text}, nil
//	})
//
// Such a key must not be deleted or expire, because its token would be lost. Write a value that has only the
// token instead.
//
// Tokens are revisions of the bucket. In a new bucket, or one that was restored from a backup, older tokens
// come again. The same can happen if a power cut loses acknowledged writes. A directory of package kv loses none
// unless it is opened with SyncEvery or SyncNever, and a NATS server none with "sync_interval: always".
//
// # Testing
//
// Package explore repeats a test with a fault at each call. Let the work take longer than the TTL, and set
// Pause in explore.Options to twice the TTL. Otherwise no fault makes a holder lose its lease, and the test
// passes even without a fence.
package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

var (
	// ErrLost means that the lease could not be renewed in time, or that another write has changed the
	// key.
	ErrLost = errors.New("lease: lost")
	// ErrReleased is the cause of the end of a lease that was released.
	ErrReleased = errors.New("lease: released")
	// ErrHeld means that another candidate has the lease.
	ErrHeld = errors.New("held by another candidate")

	errNoLease = errors.New("the key has a value that is no lease")
	errSlow    = errors.New("the answer took longer than the TTL")
)

// Options are those of Acquire, TryAcquire and Lead.
type Options struct {
	// Holder names the candidate, for people and for Holder. It need not be unique.
	Holder string
	// TTL is how long a lease outlives a holder that has crashed. 0 is 15 seconds, and the least is a
	// second.
	TTL time.Duration
}

// A Lease is held until it is released or lost. It is safe for concurrent use.
type Lease struct {
	b        jetstream.KeyValue
	key      string
	value    []byte // nobody else writes the same one
	ttl      time.Duration
	token    uint64
	revision uint64 // of the last write, 0 after Release; for the goroutine that renews, and then for Release

	ctx     context.Context // ends with the lease
	end     context.CancelCauseFunc
	expiry  *time.Timer // ends the lease unless it is renewed
	renewer sync.WaitGroup
	release sync.Mutex // held by one Release at a time
}

// A record is the value of the key.
type record struct {
	Holder string        `json:"holder"`
	TTL    time.Duration `json:"ttl"` // in nanoseconds
	ID     string        `json:"id"`  // of this lease
}

// Acquire waits until the lease of a key is free, and takes it. ctx limits only the wait. When it ends,
// Acquire returns its error, with that of the last call of the bucket. If that was a write, nobody may get the
// lease for a TTL, as after a crash. After lost answers Acquire tries again, but not if the connection or the
// database is closed.
func Acquire(ctx context.Context, b jetstream.KeyValue, key string, o Options) (*Lease, error) {
	return acquire(ctx, b, key, o, true)
}

// TryAcquire is Acquire without the wait: if another candidate has the lease, the error matches
// [ErrHeld]. Whether a holder has crashed is decided by the clock of the server.
func TryAcquire(ctx context.Context, b jetstream.KeyValue, key string, o Options) (*Lease, error) {
	return acquire(ctx, b, key, o, false)
}

// origin returns the bucket on the server if b is a replica, which can be behind.
func origin(b jetstream.KeyValue) jetstream.KeyValue {
	if r, ok := b.(interface{ Origin() jetstream.KeyValue }); ok {
		return r.Origin()
	}
	return b
}

func acquire(ctx context.Context, b jetstream.KeyValue, key string, o Options, wait bool) (*Lease, error) {
	b, o.TTL = origin(b), cmp.Or(o.TTL, 15*time.Second)
	if o.TTL < time.Second {
		return nil, fmt.Errorf("lease: the TTL is %v, the least is 1s", o.TTL)
	}
	var clock time.Time
	if st, err := b.Status(ctx); err == nil {
		if st.TTL() > 0 && st.TTL() < o.TTL {
			return nil, fmt.Errorf("lease: the TTL is %v, but bucket %q removes keys after %v", o.TTL, b.Bucket(), st.TTL())
		}
		if st, ok := st.(*jetstream.KeyValueBucketStatus); ok && !wait {
			clock = st.StreamInfo().TimeStamp
		}
	}
	value, _ := json.Marshal(record{o.Holder, o.TTL, rand.Text()}) // it has no types that fail
	c := candidate{Lease: Lease{b: b, key: key, value: value, ttl: o.TTL}, clock: clock}
	defer c.stopWatching()
	if err := c.run(ctx, wait); err != nil {
		return nil, fmt.Errorf("lease: acquire %q: %w", key, err)
	}
	return &c.Lease, nil
}

// start begins to renew a lease whose last write was begun at a time.
func (l *Lease) start(revision uint64, begun time.Time) {
	l.token, l.revision = revision, revision
	l.ctx, l.end = context.WithCancelCause(context.Background())
	l.expiry = time.AfterFunc(time.Until(begun.Add(l.ttl)), func() { l.end(ErrLost) })
	l.renewer.Go(l.renew)
}

// Token returns the fencing token: see [Fence].
func (l *Lease) Token() uint64 { return l.token }

// Lost returns a channel that is closed when the lease has ended, by Release or because it was lost.
func (l *Lease) Lost() <-chan struct{} { return l.ctx.Done() }

// Context returns a context for the work of the holder. It ends with the lease, and context.Cause returns
// [ErrLost] or [ErrReleased].
func (l *Lease) Context() context.Context { return l.ctx }

// Release ends the lease, so that another candidate gets it at once. It returns [ErrLost] if it had ended
// before. After any other error it expires by itself. A second Release returns nil. Release also works with a
// context that has ended, as it often has at the end of a program. Then it gives up after a third of the TTL.
func (l *Lease) Release(ctx context.Context) error {
	l.end(ErrReleased)
	l.release.Lock()
	defer l.release.Unlock()
	l.expiry.Stop()
	l.renewer.Wait()
	if cause := context.Cause(l.ctx); cause != ErrReleased {
		return cause
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), l.ttl/3)
		defer cancel()
	}
	for l.revision > 0 {
		err := l.b.Delete(ctx, l.key, jetstream.LastRevision(l.revision))
		if err == nil {
			break
		}
		newest, own, getErr := l.current(ctx)
		if getErr == nil && !own { // the answer to Delete was lost, or the lease
			break
		}
		if getErr != nil || newest <= l.revision {
			return fmt.Errorf("lease: release %q: %w", l.key, err)
		}
		l.revision = newest // the answer to a renewal was lost
	}
	l.revision = 0
	return nil
}

// renew renews the lease until it ends.
func (l *Lease) renew() {
	pause := l.ttl / 3
	for {
		select {
		case <-time.After(pause):
		case <-l.ctx.Done():
			return
		}
		begun := time.Now()
		ctx, cancel := context.WithTimeout(l.ctx, l.ttl/3) // a lost answer leaves time for another try
		revision, err := l.b.Update(ctx, l.key, l.value, l.revision)
		cancel()
		if err == nil {
			l.revision, pause = revision, l.ttl/3
			if l.expiry.Stop() { // else it has just ended
				l.expiry.Reset(time.Until(begun.Add(l.ttl)))
			}
			continue
		}
		pause = l.ttl / 20
		switch newest, own, err := l.current(l.ctx); {
		case err != nil || 0 < newest && newest < l.revision: // try again; a replica can be late
		case !own:
			l.end(ErrLost)
			return
		case newest > l.revision: // the answer to a renewal was lost: renew from there
			l.revision, pause = newest, 0
		}
	}
}

// current returns the newest revision of the key, and whether it belongs to this lease.
func (l *Lease) current(ctx context.Context) (revision uint64, own bool, err error) {
	e, err := l.b.Get(ctx, l.key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return 0, false, nil
	}
	if err != nil {
		return 0, false, err
	}
	return e.Revision(), string(e.Value()) == string(l.value), nil
}

func parse(e jetstream.KeyValueEntry) (r record, err error) {
	if err := json.Unmarshal(e.Value(), &r); err != nil || r.ID == "" {
		return record{}, errNoLease
	}
	return r, nil
}
