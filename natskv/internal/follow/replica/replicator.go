package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// Options configure a Replicator.
type Options struct {
	Bucket       string        // on the server
	LocalName    string        // of the local bucket
	Only         []string      // sorted key patterns; nil for all keys
	MaxStaleness time.Duration // 0 for no bound
	Log          *slog.Logger
	Owner        Owner // nil unless the local bucket is a writable bucket
	Cached       bool  // the local bucket of the owner is on disk
	AsDatabase   bool  // the local bucket shows the bucket as that of an Owner does
	ForBackup    bool  // see ForBackup in package natskv

	AroundEvent EventHook // nil except in tests
	MayRest     bool      // only in tests: see rest.go
}

// A State is converted to natskv.ReplicaState, which documents the fields.
type State struct {
	Complete, Connected            bool
	Since                          time.Time
	Reason                         string
	Revision, Newest               uint64
	Current                        time.Time
	Changes, Interruptions, Copies uint64
	Stale                          bool
}

// A Replicator keeps the local bucket of one stream up to date. Its methods are safe for concurrent
// use.
type Replicator struct {
	db      *kv.DB
	opts    Options
	log     *slog.Logger
	keys    keySet // the keys that opts selects
	timing  timing
	life    context.Context // is done when the replicator stops
	cancel  context.CancelFunc
	done    chan struct{} // closed when the replicator has stopped
	demand  chan struct{} // wakes the control loop after requestCheck
	stirred chan struct{} // is signalled by Stir, and drained before each check

	cutOff     context.Context // is done once the connection is closed
	noteCutOff context.CancelFunc

	checkedTTL       time.Duration // see noteTTL; only the control loop uses these two
	mayLackDeadlines bool

	served    atomic.Pointer[Local] // nil until a local bucket is complete
	switching atomic.Bool           // a new local bucket is about to be served
	gated     atomic.Bool           // writes are applied only by checks: see session.isGated
	synced    atomic.Int64          // State.Current in Unix nanoseconds, for reads that take no lock
	awaited   atomic.Uint64         // the highest revision that a caller has waited for
	inexact   atomic.Uint64         // the local bucket has been exact at every revision after this one
	doubted   atomic.Bool           // see Doubt
	receipts  receipts
	swept     sweptKeys

	cacheFault atomic.Pointer[error] // see CacheFault
	clock      serverClock
	hints      removal.Hints
	presumed   removal.Presumed

	mu      sync.Mutex
	status  status
	changed chan struct{} // closed and replaced when status changes
}

// A status is what callers can wait for.
type status struct {
	State
	exact     uint64    // every write up to this revision, or one that supersedes it, is in the local bucket
	requested uint64    // counts the calls of requestCheck
	answered  uint64    // the last of these calls that preceded a completed check
	created   time.Time // of the stream, as of the last check
	failure   error     // why the last session ended; nil while connected
	stall     error     // why checks do not complete: see unfinished.go
	fatal     error     // why there will be no further session
	resting   bool      // see rest.go
}

// advanceCurrent records that the local bucket held every write at a time. A time in the future
// comes from the clock of a mirror's origin, or from before the local clock stepped back.
func (s *status) advanceCurrent(t time.Time) {
	now := time.Now().Round(0)
	if s.Current.After(now) {
		s.Current = time.Time{}
	}
	s.Current = later(s.Current, earlier(t.Round(0), now))
}

// Start starts to follow a bucket. It takes ownership of an existing local bucket, which may be
// nil.
func Start(ctx context.Context, db *kv.DB, js jetstream.JetStream, existing *kv.Replica, o Options) (*Replicator, error) {
	r := &Replicator{
		db:      db,
		opts:    o,
		log:     o.Log.With("bucket", o.Bucket),
		keys:    newKeySet(o.Only),
		timing:  timingOf(&o),
		done:    make(chan struct{}),
		demand:  make(chan struct{}, 1),
		stirred: make(chan struct{}, 1),
		changed: make(chan struct{}),
		swept:   sweptKeys{arrived: make(chan struct{}, 1)},
	}
	r.cutOff, r.noteCutOff = context.WithCancel(context.Background())
	if o.LocalName != o.Bucket {
		r.log = r.log.With("local", o.LocalName)
	}
	r.status.Since = time.Now()
	r.status.Reason = "the initial sync is in progress"
	if !js.Conn().IsConnected() {
		r.status.Reason = errDisconnected.Error()
	}
	s := newSupervisor(r, js)
	if existing != nil {
		if err := s.adopt(ctx, existing); err != nil {
			return nil, errors.Join(err, existing.Close())
		}
	}
	ctx, r.cancel = context.WithCancel(seam.AsReplicator(context.WithoutCancel(ctx)))
	r.life = ctx
	unregister := func() bool { return false }
	if !r.isOwned() {
		unregister = db.BeforeClose(r.Close)
	}
	go func() {
		defer close(r.done)
		defer unregister()
		s.run(ctx)
	}()
	return r, nil
}

// Close stops the replicator and waits for it. The local bucket continues to serve reads.
func (r *Replicator) Close() {
	r.cancel()
	<-r.done
}

// State returns the replication state.
func (r *Replicator) State() State {
	state := r.snapshot().State
	state.Complete = r.served.Load() != nil
	state.Stale = r.IsStale()
	return state
}

// Local returns the local bucket that serves reads, or nil.
func (r *Replicator) Local() *Local { return r.served.Load() }

// IsStale reports whether the local bucket is older than Options.MaxStaleness, or will never advance
// because the connection is closed.
func (r *Replicator) IsStale() bool {
	if r.cutOff.Err() != nil {
		return true
	}
	if r.opts.MaxStaleness == 0 {
		return false
	}
	// The wall clock includes the time for which the machine was suspended. If it has stepped
	// back, the age is unknown.
	age := time.Now().UnixNano() - r.synced.Load()
	return age < 0 || age > int64(r.opts.MaxStaleness)
}

// Refresh waits until the local bucket reflects all writes and removals that preceded the call.
func (r *Replicator) Refresh(ctx context.Context) error {
	call := r.requestCheck()
	return r.wait(ctx, func(s status) bool { return s.answered >= call })
}

// Repair asks for a check without waiting for it. The check replaces a corrupt local bucket.
func (r *Replicator) Repair() { r.requestCheck() }

// requestCheck asks the control loop for an immediate check, and returns the number of the call.
// Concurrent calls share a check.
func (r *Replicator) requestCheck() uint64 {
	r.mu.Lock()
	r.status.requested++
	call := r.status.requested
	r.mu.Unlock()
	signal(r.demand)
	return call
}

// isDemanded reports whether a caller is waiting for a check.
func (r *Replicator) isDemanded() bool {
	s := r.snapshot()
	return s.requested > s.answered
}

func (r *Replicator) snapshot() status {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.status.countSkippedChecks()
	return r.status
}

// update changes the status and wakes all waiters.
func (r *Replicator) update(change func(*status)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	change(&r.status)
	if current := r.status.Current; current.IsZero() {
		r.synced.Store(0)
	} else {
		r.synced.Store(current.UnixNano())
	}
	close(r.changed)
	r.changed = make(chan struct{})
}

// wait waits until a condition holds. It fails if ctx is done or the replicator has stopped.
func (r *Replicator) wait(ctx context.Context, holds func(status) bool) error {
	for first := true; ; first = false {
		r.mu.Lock()
		s := r.status
		changed := r.changed
		r.mu.Unlock()
		if holds(s) {
			return nil
		}
		if s.fatal != nil {
			return fmt.Errorf("replica of %q: %w", r.opts.Bucket, s.fatal)
		}
		if r.isOwned() && isPermanent(s.failure) && (!first || r.served.Load() == nil) {
			return s.failure // at the first look it may be out of date
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("replica of %q: %w: %s", r.opts.Bucket, ctx.Err(), r.snapshot().delay())
		}
	}
}

// delay returns why the local bucket has not caught up.
func (s status) delay() string {
	if s.stall != nil {
		return s.stall.Error()
	}
	return cmp.Or(s.Reason, "the local bucket has not caught up")
}
