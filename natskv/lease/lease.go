// Package lease implements expiring locks and leader election on any jetstream.KeyValue, so the
// same code runs in a test, in one process and on a NATS cluster.
//
//	l, err := lease.Acquire(ctx, bucket, "report", lease.Options{Holder: "node-1", TTL: 15 * time.Second})
//	defer l.Release(ctx)
//	work(l.Context(), l.Token())
//
// # How it works
//
// The holder renews the key three times per TTL. Another candidate takes the key with a
// compare-and-swap when it is free, or has not changed for 1.1 TTLs by the candidate's own clock.
// Clocks therefore need not agree, but must run at about the same rate. The bucket needs no TTL. If
// it has one, that must not be shorter than the TTL of its leases.
//
// # Fencing
//
// A holder that was paused or partitioned can briefly believe that it still holds the lease. Each
// lease therefore has a fencing token, which is greater than the tokens of all earlier leases of
// the key. Send the token with every request. A receiver that executes requests in [Fence.Do]
// rejects those of a deposed holder.
//
// A Fence lives in the memory of one process. To protect a key of a bucket instead, store the token
// in the value and write it with a compare-and-swap, for example with Edit of package natskv/typed:
//
//	_, err = reports.Edit(ctx, "report", func(old typed.Entry[Report]) (Report, error) {
//		if old.Value.Token > l.Token() {
//			return Report{}, lease.ErrLost // a later holder has written
//		}
//		return Report{Token: l.Token(), Text: text}, nil
//	})
//
// Such a key must not be deleted or expire, because that loses its token. Write a value that
// contains only the token instead.
//
// Tokens are revisions of the bucket. They repeat in a bucket that is recreated or restored from a
// backup, and after a power cut that loses acknowledged writes. A directory of package kv loses
// none unless it is opened with SyncEvery or SyncNever, and a NATS server loses none with
// "sync_interval: always".
//
// # Testing
//
// Package explore repeats a test with a fault at each call. Let the work take longer than the TTL,
// and set Pause in explore.Options to twice the TTL. Otherwise no fault makes a holder lose its
// lease, and the test passes even without fencing.
package lease

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

var (
	// ErrLost means that the lease could not be renewed in time, or that another write has changed
	// the key.
	ErrLost = errors.New("lease: lost")
	// ErrReleased is the cause of the context of a lease that was released.
	ErrReleased = errors.New("lease: released")
	// ErrHeld means that another candidate holds the lease.
	ErrHeld = errors.New("held by another candidate")

	errNoLease = errors.New("the key contains other data and no lease")
	errSlow    = errors.New("the response took longer than the TTL")
)

const (
	defaultTTL = 15 * time.Second
	minTTL     = time.Second
)

// Options configure [Acquire], [TryAcquire] and [Lead].
type Options struct {
	// Holder is the name of the candidate that [Holder] reports. It need not be unique.
	Holder string
	// TTL is how long a lease outlives a holder that has crashed. The default is 15 seconds, and
	// the minimum is 1 second.
	TTL time.Duration
}

// A Lease is held until it is released or lost. It is safe for concurrent use.
type Lease struct {
	b     jetstream.KeyValue
	key   string
	value []byte // unique to this lease
	ttl   time.Duration
	token uint64

	ctx    context.Context // cancelled when the lease is released or lost
	cancel context.CancelCauseFunc
	expiry *time.Timer // cancels ctx unless the lease is renewed

	// writing is a lock that can be awaited with a context. The renewing goroutine holds it until
	// ctx is cancelled, and then one Release at a time.
	writing  chan struct{}
	revision uint64 // of the last write, or 0 after Release; guarded by writing
}

// A record is the value of the key.
type record struct {
	Holder string        `json:"holder"`
	TTL    time.Duration `json:"ttl"` // in nanoseconds
	ID     string        `json:"id"`  // unique to the lease
}

func parse(e jetstream.KeyValueEntry) (r record, err error) {
	if err := json.Unmarshal(e.Value(), &r); err != nil || r.ID == "" {
		return record{}, errNoLease
	}
	return r, nil
}

// Acquire waits until the lease of a key is free, and takes it. It retries after timeouts, but not
// if the connection or the database is closed.
//
// ctx limits only the wait, not the lease. When ctx is done, Acquire returns its error, together
// with the error of the last request. If that request was a write, the lease may be unavailable for
// one TTL, as after a crash.
func Acquire(ctx context.Context, b jetstream.KeyValue, key string, o Options) (*Lease, error) {
	return acquire(ctx, b, key, o, true)
}

// TryAcquire is like [Acquire], but does not wait: if another candidate holds the lease, the error
// matches [ErrHeld]. The clock of the server decides whether a lease has expired.
func TryAcquire(ctx context.Context, b jetstream.KeyValue, key string, o Options) (*Lease, error) {
	return acquire(ctx, b, key, o, false)
}

// origin returns the bucket on the server if b is a replica, because a replica can lag.
func origin(b jetstream.KeyValue) jetstream.KeyValue {
	if r, ok := b.(interface{ Origin() jetstream.KeyValue }); ok {
		return r.Origin()
	}
	return b
}

func acquire(ctx context.Context, b jetstream.KeyValue, key string, o Options, wait bool) (*Lease, error) {
	b = origin(b)
	ttl := cmp.Or(o.TTL, defaultTTL)
	if ttl < minTTL {
		return nil, fmt.Errorf("lease: the TTL is %v, the minimum is %v", ttl, minTTL)
	}
	c := candidate{Lease: Lease{b: b, key: key, ttl: ttl}}
	if status, err := b.Status(ctx); err == nil { // otherwise the first attempt reports the error
		if status.TTL() > 0 && status.TTL() < ttl {
			return nil, fmt.Errorf("lease: the TTL is %v, but bucket %q removes keys after %v", ttl, b.Bucket(), status.TTL())
		}
		if status, ok := status.(*jetstream.KeyValueBucketStatus); ok && !wait {
			c.serverTime = status.StreamInfo().TimeStamp
		}
	}
	// The ID is drawn after the first call, where package explore has ordered the candidates.
	c.value, _ = json.Marshal(record{o.Holder, ttl, rand.Text()}) // strings and numbers always encode
	defer c.stopWatching(ctx)
	if err := c.run(ctx, wait); err != nil {
		return nil, fmt.Errorf("lease: acquire %q: %w", key, err)
	}
	return &c.Lease, nil
}

// start starts to renew a lease. Its TTL counts from the time at which its write was sent.
func (l *Lease) start(revision uint64, sent time.Time) {
	l.token = revision
	l.revision = revision
	l.ctx, l.cancel = context.WithCancelCause(context.Background())
	l.expiry = time.AfterFunc(time.Until(sent.Add(l.ttl)), func() { l.cancel(ErrLost) })
	l.writing = make(chan struct{}, 1)
	l.writing <- struct{}{}
	go l.renew()
}

// renewInterval leaves time for a second attempt after a renewal that times out.
func (l *Lease) renewInterval() time.Duration { return l.ttl / 3 }

// retryInterval is the pause after a failed request.
func (l *Lease) retryInterval() time.Duration { return l.ttl / 20 }

// releaseGrace is how long a release may take once its context is done.
func (l *Lease) releaseGrace() time.Duration { return l.ttl / 3 }

// Token returns the fencing token: see [Fence].
func (l *Lease) Token() uint64 { return l.token }

// Lost returns a channel that is closed when the lease is released or lost.
func (l *Lease) Lost() <-chan struct{} { return l.ctx.Done() }

// Context returns a context for the work of the holder. It is cancelled with the lease, and
// context.Cause then returns [ErrLost] or [ErrReleased].
func (l *Lease) Context() context.Context { return l.ctx }

// Release releases the lease, so that another candidate can take it at once. It returns [ErrLost]
// if the lease was already lost. After any other error the lease expires by itself. A second
// Release returns nil.
//
// If ctx is already done, as it often is during a shutdown, Release still tries for a third of the
// TTL.
func (l *Lease) Release(ctx context.Context) error {
	l.cancel(ErrReleased)
	if cause := context.Cause(l.ctx); cause != ErrReleased {
		return cause
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), l.releaseGrace())
		defer cancel()
	}
	if err := l.deleteKey(ctx); err != nil {
		return fmt.Errorf("lease: release %q: %w", l.key, err)
	}
	return nil
}

// deleteKey deletes the key if it still belongs to the lease.
func (l *Lease) deleteKey(ctx context.Context) error {
	select {
	case l.writing <- struct{}{}:
		defer func() { <-l.writing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for l.revision > 0 {
		err := l.b.Delete(ctx, l.key, jetstream.LastRevision(l.revision))
		if err == nil {
			break
		}
		newest, own, getErr := l.current(ctx)
		if getErr == nil && !own { // the response to Delete was lost, or the lease has a new holder
			break
		}
		if getErr != nil || newest <= l.revision {
			return err
		}
		l.revision = newest // the response to a renewal was lost
	}
	l.revision = 0
	return nil
}

// renew renews the lease until it is released or lost.
func (l *Lease) renew() {
	defer func() { <-l.writing }()
	defer l.expiry.Stop()
	pause := l.renewInterval()
	for {
		select {
		case <-time.After(pause):
			pause = l.renewOnce()
		case <-l.ctx.Done():
			return
		}
	}
}

// renewOnce tries to renew the lease, and returns the pause before the next attempt.
func (l *Lease) renewOnce() time.Duration {
	sent := time.Now()
	ctx, cancel := context.WithTimeout(l.ctx, l.renewInterval())
	defer cancel()
	revision, err := l.b.Update(ctx, l.key, l.value, l.revision)
	if err == nil {
		l.revision = revision
		if l.expiry.Stop() { // otherwise the lease has just expired
			l.expiry.Reset(time.Until(sent.Add(l.ttl)))
		}
		return l.renewInterval()
	}
	newest, own, err := l.current(l.ctx)
	switch {
	case err != nil, 0 < newest && newest < l.revision: // a server of a cluster can lag
	case !own:
		l.cancel(ErrLost)
	case newest > l.revision: // the response to a renewal was lost
		l.revision = newest
		return 0
	}
	return l.retryInterval()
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
	return e.Revision(), bytes.Equal(e.Value(), l.value), nil
}
