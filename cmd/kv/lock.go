package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

func (a *app) lock(c *command) {
	c.Use = "lock <bucket> <key> -- <command>..."
	c.Short = "Run a command that only one program runs at a time"
	c.Long = `Create a key, run a command, and delete the key. As long as the key exists,
other programs that lock it wait, on other machines too if they use the same
server.

The key expires if this program is killed. Until then it is renewed. If that
fails, because the key was deleted or the bucket cannot be reached, the command
is interrupted. The exit status is that of the command.`
	c.Example = "  kv lock Bucket1 nightly -- ./backup.sh\n  kv lock Bucket1 nightly --try --ttl 10s -- ./backup.sh"
	ttl := option(c, "ttl", "expire the key after this `duration` if the program is killed (default 30s)", parseTTL)
	try := c.Flags().Bool("try", false, "fail with exit status 4 if another program has the lock")
	c.run = func(args []string) error {
		host, _ := os.Hostname()
		l := &lease{app: a, key: args[1], value: fmt.Appendf(nil, "%s %d", host, os.Getpid()), ttl: cmp.Or(ttl.value, 30*time.Second)}
		if l.ttl < time.Second {
			return usagef("--ttl must be at least 1s")
		}
		if _, err := exec.LookPath(args[2]); err != nil {
			return err
		}
		// An interruption ends the command. The writes continue, so that the key is deleted.
		ctx := a.ctx
		a.ctx = context.WithoutCancel(ctx)
		const pause = 200 * time.Millisecond
		err := l.write(backend.Create)
		for ; errors.Is(err, kv.ErrKeyExists) && !*try; err = l.write(backend.Create) {
			if !sleep(ctx, pause) {
				return ctx.Err()
			}
		}
		if err != nil {
			return err
		}
		return l.run(ctx, args[2:])
	}
}

// sleep waits, and reports whether ctx has not ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// A lease is a key that exists while a command runs.
type lease struct {
	app      *app
	key      string
	value    []byte
	ttl      time.Duration
	revision uint64    // the newest one that this program has written
	written  time.Time // when that write began
}

// run runs a command while it renews the lease, and then ends the lease.
func (l *lease) run(ctx context.Context, command []string) error {
	ctx, end := context.WithCancelCause(ctx)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = l.ttl / 4 // then it is killed, before another program can have the lock
	var renewing sync.WaitGroup
	renewing.Go(func() { l.renew(ctx, end) })
	err := cmd.Run()
	end(nil)
	renewing.Wait()
	if lost := context.Cause(ctx); errors.Is(lost, errLost) {
		return lost
	}
	return errors.Join(err, l.write(backend.Delete))
}

var errLost = errors.New("the lock was lost, and the command was interrupted")

// renew renews the lease until ctx ends. It calls lose if the key has changed, or if it expires soon, also while a write
// waits for the directory or the server.
func (l *lease) renew(ctx context.Context, lose func(error)) {
	left := func() time.Duration { return time.Until(l.written.Add(l.ttl * 3 / 4)) }
	late := time.AfterFunc(left(), func() { lose(fmt.Errorf("%w: it could not be renewed in time", errLost)) })
	defer late.Stop()
	for sleep(ctx, l.ttl/4) {
		if err := l.write(backend.Update); err == nil {
			late.Reset(left())
		} else if errors.Is(err, kv.ErrRevisionMismatch) || left() < l.ttl/4 {
			lose(fmt.Errorf("%w: %w", errLost, err))
		}
	}
}

// write writes the key, if this program has written its newest revision.
func (l *lease) write(method backend.Method) error {
	w := backend.Write{Method: method, Key: l.key, Revision: l.revision}
	if method != backend.Delete {
		w.Value, w.TTL, w.HasTTL = l.value, l.ttl, true
	}
	return l.app.write(func(b backend.Bucket) error {
		began := time.Now()
		revision, err := b.Write(l.app.ctx, w)
		if err == nil {
			l.revision, l.written = revision, began
		}
		return err
	})
}
