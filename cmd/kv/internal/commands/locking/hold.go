package locking

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/explain"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/supervisor"
	"github.com/revkv/kv/natskv/lease"
)

const (
	// takenGrace limits the grace period of a command whose lock another process may already hold.
	takenGrace = time.Second
	// minAcquireTime is how long the first attempt may take, however short --acquire-timeout is.
	minAcquireTime = 2 * time.Second
	// releaseTimeout limits a release, in addition to --wait.
	releaseTimeout = 15 * time.Second
	// renewalPoll is the period of the check whether a late renewal has succeeded.
	renewalPoll = 20 * time.Millisecond
)

var errLockLost = errors.New("the lock was lost, and the command was interrupted")

// A locker holds a lease while a command runs.
//
// If renewals fail, the command is asked to terminate after three quarters of the TTL, and is killed
// after seven eighths, before another process can acquire the lock.
type locker struct {
	env     *cli.Env
	key     string
	ttl     time.Duration
	grace   time.Duration
	try     bool
	timeout time.Duration // of acquiring; 0 is none

	began  time.Time
	holder string
	notes  lockNotes
	bucket jetstream.KeyValue      // nil until it is open
	abort  context.CancelCauseFunc // stops acquire with an error
	lease  *lease.Lease            // nil until it is acquired

	written      bool      // a write to the directory has succeeded
	shared       bool      // the first one went through the holder of the directory
	blocker      int       // the process that has the directory open for writing
	blockedSince time.Time // zero unless the last write has waited for blocker in vain
}

// run acquires the lock, runs a command, and releases the lock.
func (l *locker) run(command []string) error {
	s, err := supervisor.Attach()
	if err != nil {
		return err
	}
	l.env.Ctx = context.WithoutCancel(l.env.Ctx) // the supervisor handles signals
	l.began = time.Now()
	l.holder = holderName(s.PID())
	l.notes.key = l.key
	l.notes.setWaiting(!l.try)
	err = s.Await(l.env.Ctx, l.acquire)
	l.notes.setWaiting(false)
	if err == nil {
		err = l.awaitRenewal()
	}
	if err == nil {
		return l.hold(s, command)
	}
	if l.lease != nil {
		_ = l.release() // the key expires otherwise
	}
	return err
}

// acquire opens the bucket and takes the lease.
func (l *locker) acquire(ctx context.Context) error {
	ctx, l.abort = context.WithCancelCause(ctx)
	defer l.abort(nil)
	err := l.takeLease(ctx)
	holder, held := l.notes.holder()
	timedOut := l.timeout > 0 && time.Since(l.began) >= l.timeout && errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, lease.ErrHeld):
		return causef(kv.ErrKeyExists, "lock %s is held by %s", l.key, holder)
	case timedOut && held:
		return causef(kv.ErrKeyExists, "lock %s is still held by %s after %v", l.key, holder, l.timeout)
	case timedOut:
		return fmt.Errorf("lock %s was not acquired in %v: %w", l.key, l.timeout, err)
	case l.bucket != nil && errors.Is(err, jetstream.ErrBucketNotFound):
		return l.bucketDeleted()
	}
	return err
}

// takeLease waits for the lease as long as the flags allow.
func (l *locker) takeLease(ctx context.Context) (err error) {
	if err := l.env.LoadKeys(ctx); err != nil {
		return err
	}
	first := ctx
	if l.timeout > 0 {
		var cancelFirst, cancel context.CancelFunc
		first, cancelFirst = context.WithDeadline(ctx, l.began.Add(max(l.timeout, minAcquireTime)))
		defer cancelFirst()
		ctx, cancel = context.WithDeadline(ctx, l.began.Add(l.timeout))
		defer cancel()
	}
	if l.bucket == nil {
		if err := l.openBucket(first); err != nil {
			return err
		}
	}
	options := lease.Options{Holder: l.holder, TTL: l.ttl, Logger: slog.New(&l.notes)}
	// A timeout can be shorter than the time for which Acquire observes a crashed holder. TryAcquire
	// asks the clock of the server instead.
	if l.try || l.timeout > 0 {
		l.lease, err = lease.TryAcquire(first, l.bucket, l.key, options)
		if err == nil || l.try {
			return err
		}
	}
	l.lease, err = lease.Acquire(ctx, l.bucket, l.key, options)
	return err
}

// awaitRenewal waits until half of the TTL remains, which a slow acquisition may have used up.
func (l *locker) awaitRenewal() error {
	for time.Until(l.lease.Expires()) < l.ttl/2 {
		select {
		case <-time.After(renewalPoll):
		case <-l.lease.Lost():
			return fmt.Errorf("the lock was lost before the command started: %v", l.notRenewed())
		}
	}
	return nil
}

// hold runs a command, and then releases the lease. It returns the result of the command, unless
// the command has run without the lock.
func (l *locker) hold(s *supervisor.Supervisor, command []string) error {
	finished := make(chan struct{})
	revoked := make(chan time.Duration, 2) // the deadline and a failed renewal can both revoke
	interrupted := make(chan error)
	go func() { interrupted <- l.guard(finished, revoked) }()
	result := s.Run(supervisor.Command{
		Args: command, Env: []string{fmt.Sprintf("%s=%d", envFencingToken, l.lease.Token())},
		Grace: l.grace, Revoked: revoked,
		Lingering: func() {
			l.notes.printf("the command has exited; the lock is held until its background processes exit too")
		},
	})
	close(finished)
	cause := <-interrupted
	err := l.release()
	switch {
	case cause != nil:
		return fmt.Errorf("%w: %w", errLockLost, l.explainLoss(cause))
	case errors.Is(err, lease.ErrLost):
		err = fmt.Errorf("the lock was lost while the command ran: %w", l.explainLoss(l.lossCause()))
		if result == nil {
			return err
		}
		l.env.UI.Remarkf("Error: %s", explain.Error(l.env, err))
	case err != nil:
		l.notes.printf("the lock could not be released, and expires within %v: %v", l.ttl, err)
	}
	return result
}

// guard revokes the command if the lease is lost or is about to expire. It returns when finished is
// closed, with the reason if it has revoked the command.
func (l *locker) guard(finished <-chan struct{}, revoked chan<- time.Duration) (cause error) {
	grace := min(l.grace, l.ttl/8)
	remaining := func() time.Duration { return time.Until(l.lease.Expires()) - l.ttl/4 }
	deadline := time.NewTimer(remaining())
	defer deadline.Stop()
	for {
		select {
		case <-finished:
			return cause
		case <-l.lease.Lost():
			revoked <- min(grace, takenGrace)
			if cause == nil {
				cause = l.lossCause()
			}
			return cause
		case <-deadline.C:
			if d := remaining(); d > 0 {
				deadline.Reset(d)
				continue
			}
			revoked <- grace
			cause = l.notRenewed()
		}
	}
}

var errKeyChanged = causef(kv.ErrRevisionMismatch, "another client has overwritten or deleted the key")

// lossCause returns why the lease is lost.
func (l *locker) lossCause() error {
	if context.Cause(l.lease.Context()) == lease.ErrLost && !time.Now().Before(l.lease.Expires()) {
		return l.notRenewed()
	}
	return errKeyChanged
}

func (l *locker) notRenewed() error {
	if last := l.notes.lastError(); last != nil {
		return fmt.Errorf("it could not be renewed in time: %v", last)
	}
	return errors.New("it could not be renewed in time")
}

// explainLoss distinguishes a deleted bucket from a changed key.
func (l *locker) explainLoss(cause error) error {
	if cause != errKeyChanged {
		return cause
	}
	if _, err := l.bucket.Status(l.env.Ctx); failure.IsAny(err, kv.ErrBucketNotFound, jetstream.ErrStreamNotFound) {
		return l.bucketDeleted()
	}
	return cause
}

func (l *locker) bucketDeleted() error {
	return causef(kv.ErrBucketNotFound, "bucket %s has been deleted", l.env.Bucket)
}

// release releases the lease, and returns lease.ErrLost if the key no longer belongs to it. Once the
// key has expired, retrying is of no use.
func (l *locker) release() error {
	ctx, cancel := context.WithTimeout(l.env.Ctx, min(l.ttl, releaseTimeout)+l.env.Wait)
	defer cancel()
	err := l.lease.Release(ctx)
	if err == nil && l.notes.lastError() == lease.ErrLost { // Release only logs a changed key
		return lease.ErrLost
	}
	return err
}

// A causedError has its own message, and a cause that determines the exit status.
type causedError struct {
	message string
	cause   error
}

func causef(cause error, format string, args ...any) error {
	return &causedError{fmt.Sprintf(format, args...), cause}
}

func (e *causedError) Error() string { return e.message }

func (e *causedError) Unwrap() error { return e.cause }
