package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/supervisor"
)

const (
	defaultLockTTL = 30 * time.Second
	defaultGrace   = 10 * time.Second
	// lockRetry is the pause between attempts to acquire or renew a lock.
	lockRetry = 200 * time.Millisecond
	// takenGrace limits the grace period of a command whose lock another process may already hold.
	takenGrace = time.Second
)

var errLockLost = errors.New("the lock was lost, and the command was interrupted")

func (a *app) lock(c *command) {
	c.Use = "lock <bucket> <key> -- <command>..."
	c.Short = "Run a command while holding a lock"
	c.Long = `Acquire a lock by creating a key, run a command, and delete the key when the
command and all its descendants have exited. Other processes that lock the same
key wait, also on other machines if they use the same server.

The key is a lease: it has a TTL and is renewed while the command runs or is
suspended. If it cannot be renewed, the command is terminated before the key
expires. If kv is killed, so is the command.

Signals are forwarded to the command. After SIGINT, SIGTERM, SIGHUP or SIGQUIT,
processes that outlast --grace are killed. The exit status is the command's.`
	c.Example = "  kv lock Bucket1 nightly -- ./backup.sh\n  kv lock Bucket1 nightly --try --ttl 10s -- ./backup.sh"
	ttl := option(c, "ttl", "expire the lock this `duration` after its last renewal (default 30s)", parseTTL)
	grace := option(c, "grace", "kill the command this `duration` after a terminating signal (default 10s)", parseDuration)
	try := c.Flags().Bool("try", false, "exit with status 4 if another process holds the lock")
	c.run = func(args []string) error {
		l := &lease{app: a, key: args[1], grace: defaultGrace}
		grace.assign(&l.grace)
		command := args[2:]
		if state, ok := supervisor.State(); ok {
			if err := json.Unmarshal([]byte(state), &l.grant); err != nil {
				return err
			}
			return l.hold(command)
		}
		if ttl.given && ttl.value < time.Second {
			return usagef("--ttl must be at least 1s")
		}
		if _, err := exec.LookPath(command[0]); err != nil {
			return err
		}
		if err := l.chooseTTL(cmp.Or(ttl.value, defaultLockTTL)); err != nil {
			return err
		}
		if err := l.acquire(*try); err != nil {
			return err
		}
		return l.handOver(command)
	}
}

// A lease is a key with a TTL that is renewed while a command runs.
//
// It is renewed after a quarter of its TTL. If renewals fail, the command is asked to terminate at
// three quarters and is killed at seven eighths, before another process can acquire the lock.
type lease struct {
	grant
	app   *app
	key   string
	grace time.Duration
}

// A grant is the state of an acquired lease, which is handed over to the supervisor.
type grant struct {
	Holder   string // the value of the key
	TTL      time.Duration
	Revision uint64    // of the last successful write
	Written  time.Time // when that write began
}

func (l *lease) renewAt() time.Time  { return l.Written.Add(l.TTL / 4) }
func (l *lease) giveUpAt() time.Time { return l.Written.Add(l.TTL - l.TTL/4) }

// chooseTTL sets the TTL that the bucket will apply, and says so if it is not the requested one.
func (l *lease) chooseTTL(requested time.Duration) error {
	a := l.app
	return a.withBucket(reading, func(p backend.Backend, b backend.Bucket) error {
		cfg := b.Config()
		limits := p.Limits(cfg)
		l.TTL = limits.EffectiveTTL(requested)
		switch {
		case !limits.TTL:
			return backend.ErrNoTTL
		case cfg.TTL > 0 && cfg.TTL < time.Second:
			return fmt.Errorf("bucket %s expires keys after %v, and a lock needs at least 1s", a.bucket, cfg.TTL)
		case cfg.TTL > 0 && cfg.TTL < l.TTL:
			l.TTL = cfg.TTL
			a.ui.Remarkf("Note: the TTL of the lock is %v, which is the TTL of the bucket", l.TTL)
		case l.TTL != requested:
			a.ui.Remarkf("Note: %s", a.explainTTL(requested, l.TTL))
		}
		return nil
	})
}

// acquire creates the key. Unless try is set, it waits while another process holds the lock.
func (l *lease) acquire(try bool) error {
	host, _ := os.Hostname() // only informs users
	l.Holder = fmt.Sprintf("%s %d", host, os.Getpid())
	for {
		err := l.write(backend.Create)
		if try || !errors.Is(err, kv.ErrKeyExists) {
			return err
		}
		if !sleep(l.app.ctx, lockRetry) {
			return l.app.ctx.Err()
		}
	}
}

// handOver passes the lease to a supervisor process, which calls hold.
func (l *lease) handOver(command []string) error {
	state, err := json.Marshal(l.grant)
	if err != nil {
		return err
	}
	err = supervisor.Spawn(l.app.line, string(state), l.app.ctx.Err)
	if errors.Is(err, errors.ErrUnsupported) {
		return l.hold(command)
	}
	if _, finished := errors.AsType[*supervisor.ExitError](err); err != nil && !finished {
		l.ignoreInterrupts()
		_ = l.write(backend.Delete) // fails if the supervisor has renewed the key, which then expires
	}
	return err
}

// ignoreInterrupts keeps signals from cancelling the writes that renew and release the lease.
func (l *lease) ignoreInterrupts() { l.app.ctx = context.WithoutCancel(l.app.ctx) }

// hold runs a command while it renews the lease, and then releases the lease.
func (l *lease) hold(command []string) error {
	l.ignoreInterrupts()
	if time.Now().After(l.renewAt()) { // the supervisor was slow to start
		if err := l.write(backend.Update); err != nil {
			return fmt.Errorf("the lock was lost before the command started: %v", err)
		}
	}
	ctx, finish := context.WithCancelCause(context.Background())
	revoked := make(chan time.Duration, 2) // the deadline and a failed renewal can both revoke
	renewed := make(chan error)
	go func() {
		renewed <- l.renew(ctx, func(cause error, grace time.Duration) {
			finish(fmt.Errorf("%w: %w", errLockLost, cause))
			revoked <- grace
		})
	}()
	err := supervisor.Run(supervisor.Command{Args: command, Grace: l.grace, Revoked: revoked, Lingering: func() {
		fmt.Fprintln(os.Stderr, "Note: the command has exited; the lock is held until its background processes exit too")
	}})
	finish(nil)
	renewErr := <-renewed

	if lost := context.Cause(ctx); errors.Is(lost, errLockLost) {
		if renewErr == nil { // a renewal has succeeded too late
			_ = l.write(backend.Delete) // the key expires otherwise
		}
		return lost
	}
	return l.release(err)
}

// release deletes the key, and returns the result of the command unless that hides a failure.
func (l *lease) release(result error) error {
	err := l.write(backend.Delete)
	if errors.Is(err, kv.ErrRevisionMismatch) {
		err = fmt.Errorf("the lock was lost while the command ran: %w", err)
	}
	if err == nil {
		return result
	}
	if result == nil {
		return err
	}
	l.app.ui.Remarkf("Error: %s", l.app.message(err))
	return result
}

// renew renews the lease until ctx is done, and returns the error of the last attempt. It calls
// revoke if the key has changed or is about to expire, even while a write is blocked.
func (l *lease) renew(ctx context.Context, revoke func(cause error, grace time.Duration)) (err error) {
	grace := min(l.grace, l.TTL/8)
	deadline := time.AfterFunc(time.Until(l.giveUpAt()), func() {
		revoke(errors.New("it could not be renewed in time"), grace)
	})
	defer deadline.Stop()
	for next := l.renewAt(); sleep(ctx, time.Until(next)); {
		err = l.write(backend.Update)
		switch {
		case errors.Is(err, kv.ErrRevisionMismatch), errors.Is(err, kv.ErrBucketNotFound):
			revoke(err, min(grace, takenGrace))
			return err
		case err != nil:
			next = time.Now().Add(min(lockRetry, l.TTL/8))
		case !deadline.Stop():
			return nil // too late: the lease is revoked
		default:
			deadline.Reset(time.Until(l.giveUpAt()))
			next = l.renewAt()
		}
	}
	return err
}

// write creates, renews or deletes the key, on condition that no other process has written it.
func (l *lease) write(method backend.Method) error {
	w := backend.Write{Method: method, Key: l.key, Revision: l.Revision}
	if method != backend.Delete {
		w.Value = []byte(l.Holder)
		w.TTL, w.HasTTL = l.TTL, true
	}
	return l.app.write(func(b backend.Bucket) error {
		began := time.Now()
		revision, err := b.Write(l.app.ctx, w)
		if err != nil {
			return err
		}
		l.Revision = revision
		l.Written = began
		return nil
	})
}

// sleep waits for d, and reports false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
