package backend

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/outer/share"
	"github.com/revkv/kv/store"
)

// shareInterval is how often a wait for the lock checks whether its holder has begun to share. It
// is long enough for the wait to reach its highest polling rate, on which its fairness depends.
const shareInterval = 2 * time.Second

// An Opening says how to open a directory for writing.
type Opening struct {
	Dir     string
	Wait    time.Duration   // for the lock
	Options []kv.OpenOption // apply if this process takes the lock
	Tuning  []kv.OpenOption // also apply if it only reads the files
}

// Write calls f with a writable backend. If another process holds the lock and shares the directory,
// Write does not wait for the lock, and that process carries out the writes.
func (o Opening) Write(ctx context.Context, f func(Files) error) error {
	db, conn, err := o.acquire(ctx)
	if err != nil {
		return err
	}
	if conn != nil {
		defer conn.Close()
		return withShared(o.Dir, conn, f, o.Tuning...)
	}
	return o.close(db, f(Directory(db)))
}

// WriteAlone calls f with the lock of the directory.
func (o Opening) WriteAlone(f func(*kv.DB) error) error {
	db, err := o.open(o.Wait)
	if err != nil {
		return err
	}
	return o.close(db, f(db))
}

// acquire returns either the locked database, or a connection to the holder of the lock.
func (o Opening) acquire(ctx context.Context) (*kv.DB, *holderConn, error) {
	var holder string
	var deadline time.Time
	wait := min(o.Wait, 0) // kv.Open rejects a negative time
	for {
		db, err := o.open(wait)
		_, isLocked := errors.AsType[*store.LockedError](err)
		if !isLocked {
			return db, nil, err
		}
		conn, dialErr := dialHolder(ctx, o.Dir)
		if dialErr == nil {
			return nil, conn, nil
		}
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		current := o.holder()
		if deadline.IsZero() || current != holder { // as with kv.LockTimeout, each holder gets the whole time
			holder = current
			deadline = time.Now().Add(o.Wait)
		}
		wait = min(time.Until(deadline), shareInterval)
		if wait > 0 {
			continue
		}
		if errors.Is(dialErr, share.ErrNotShared) {
			return nil, nil, err
		}
		return nil, nil, fmt.Errorf("%w\nWriting through that process has failed: %w", err, dialErr)
	}
}

// holder returns the contents of the lock file, which differ for each opening. Process IDs repeat,
// for example in containers.
func (o Opening) holder() string {
	contents, _ := os.ReadFile(filepath.Join(o.Dir, format.MarkerName)) // then all holders look alike
	return string(contents)
}

func (o Opening) open(wait time.Duration) (*kv.DB, error) {
	return kv.Open(o.Dir, append(slices.Concat(o.Options, o.Tuning), kv.LockTimeout(wait))...)
}

// close closes a database after a command that has returned err.
func (o Opening) close(db *kv.DB, err error) error {
	closeErr := db.Close()
	if err == nil && closeErr != nil {
		return fmt.Errorf("the command succeeded, but closing %s failed: %w", o.Dir, closeErr)
	}
	return errors.Join(err, closeErr)
}

// IsShared reports whether this process can write through the holder of a directory's lock.
func IsShared(ctx context.Context, dir string) bool {
	conn, err := dialHolder(ctx, dir)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}
