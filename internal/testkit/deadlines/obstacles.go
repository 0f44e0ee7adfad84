package deadlines

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// An Obstacle is something that calls may have to wait for.
type Obstacle struct {
	Name string
	// Begin sets up the obstacle, which lasts until remove is called.
	Begin func(t *testing.T, env *Env) (remove func())

	InMemory bool            // the database has no directory
	Options  []kv.OpenOption // for the directory
	Unloaded bool            // the bucket Env.Name is not loaded before Begin
	FakeTime bool            // the test runs in a synctest bubble, since real time would end the obstacle
}

// obstacleName begins the names of all that obstacles write: keys, a bucket and an attachment.
const obstacleName = "obstacle"

// Obstacles returns the obstacles within a database.
func Obstacles() []Obstacle {
	return []Obstacle{
		{Name: "stalled write", Begin: stalled(func(ctx context.Context, env *Env) error {
			_, err := env.Bucket.Put(ctx, obstacleName, nil)
			return err
		})},
		{Name: "stalled Sync", Options: []kv.OpenOption{kv.SyncNever()}, Begin: stalled(func(ctx context.Context, env *Env) error {
			return env.DB.Sync(ctx)
		})},
		{Name: "stalled CreateBucket", Begin: stalled(func(ctx context.Context, env *Env) error {
			_, err := env.DB.CreateBucket(ctx, kv.Config{Bucket: obstacleName})
			return err
		})},
		{Name: "stalled UpdateBucket", Begin: stalled(func(ctx context.Context, env *Env) error {
			_, err := env.DB.UpdateBucket(ctx, env.Bucket.Config())
			return err
		})},
		{Name: "stalled Attach", Begin: stalled(func(ctx context.Context, env *Env) error {
			return env.Bucket.Attach(ctx, obstacleName, []byte("data"))
		})},
		{Name: "large Apply", Begin: largeApply},
		{Name: "large Apply in memory", InMemory: true, Begin: largeApply},
		{Name: "transaction", FakeTime: true, Begin: reservingTransaction},
		{Name: "transaction in memory", FakeTime: true, InMemory: true, Begin: reservingTransaction},
		{Name: "first load", Unloaded: true, Begin: firstLoad},
		{Name: "compaction", Options: []kv.OpenOption{kv.SegmentSize(4 << 10)}, Begin: compaction},
	}
}

// A trap blocks the first goroutine that enters it.
type trap struct {
	sprung  atomic.Bool
	entered chan struct{}
	opened  chan struct{}
}

func newTrap() *trap { return &trap{entered: make(chan struct{}), opened: make(chan struct{})} }

func (tr *trap) enter() {
	if tr.sprung.CompareAndSwap(false, true) {
		close(tr.entered)
		<-tr.opened
	}
}

// catch starts work, and returns when the trap has blocked a goroutine. Remove releases that, and
// waits for the work. Errors of the work are ignored then, because a row may have deleted the
// bucket.
func (tr *trap) catch(t *testing.T, work func(ctx context.Context) error) (remove func()) {
	var running sync.WaitGroup
	finished := make(chan error, 1)
	running.Go(func() { finished <- work(context.Background()) })
	select {
	case <-tr.entered:
	case err := <-finished:
		require.True(t, tr.sprung.Load(), "the obstacle did not block, and returned: %v", err)
	}
	return func() {
		close(tr.opened)
		running.Wait()
	}
}

// stalled returns the obstacle of work whose first fsync does not return.
func stalled(work func(ctx context.Context, env *Env) error) func(*testing.T, *Env) func() {
	return func(t *testing.T, env *Env) func() {
		tr := newTrap()
		env.disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.Sync {
				tr.enter()
			}
		})
		return tr.catch(t, func(ctx context.Context) error { return work(ctx, env) })
	}
}

// largeApply blocks a large batch while it holds the lock of the engine.
func largeApply(t *testing.T, env *Env) func() {
	ops := make([]kv.Op, 5000)
	for i := range ops {
		ops[i] = kv.PutOp(obstacleName, nil)
	}
	tr := newTrap()
	_, err := env.Bucket.Observe(func(kv.Entry, uint64) { tr.enter() })
	require.NoError(t, err)
	return tr.catch(t, func(ctx context.Context) error {
		_, err := env.Bucket.Apply(ctx, ops...)
		return err
	})
}

// reservingTransaction blocks a transaction that has reserved all keys.
func reservingTransaction(t *testing.T, env *Env) func() {
	const optimisticAttempts = 2
	tr := newTrap()
	return tr.catch(t, func(ctx context.Context) error {
		attempts := 0
		_, err := env.Bucket.Transact(ctx, func(tx *kv.Tx) error {
			tx.Revision()
			attempts++
			if attempts > optimisticAttempts {
				tr.enter()
				return nil
			}
			_, err := env.Bucket.Put(ctx, obstacleName, nil)
			assert.NoError(t, err)
			return tx.Put(obstacleName, nil)
		})
		return err
	})
}

// firstLoad blocks the first load of a bucket while it reads the log.
func firstLoad(t *testing.T, env *Env) func() {
	tr := newTrap()
	env.disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.ReadAt {
			tr.enter()
		}
	})
	return tr.catch(t, func(ctx context.Context) error {
		_, err := env.DB.Bucket(ctx, env.Name)
		return err
	})
}

// compaction blocks a compaction in the fsync of its output.
func compaction(t *testing.T, env *Env) func() {
	const keys = 40
	var deletes []kv.Op
	for i := range keys {
		key := fmt.Sprint(obstacleName, i)
		_, err := env.Bucket.Put(t.Context(), key, make([]byte, 1<<10))
		require.NoError(t, err)
		deletes = append(deletes, kv.PurgeOp(key))
	}
	// Only compaction reads the files, so an fsync after a read is one of compaction.
	tr := newTrap()
	applied := make(chan struct{})
	var hasRead atomic.Bool
	env.disk.Before(func(call crashfs.Call) {
		switch {
		case call.Kind == crashfs.ReadAt:
			<-applied
			hasRead.Store(true)
		case call.Kind == crashfs.Sync && hasRead.Load():
			tr.enter()
		}
	})
	_, err := env.Bucket.Apply(t.Context(), deletes...)
	close(applied)
	require.NoError(t, err)
	return tr.catch(t, env.Bucket.Compact)
}
