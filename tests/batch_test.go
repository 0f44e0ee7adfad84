package tests_test

import (
	"context"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// An empty batch is not a write, so it succeeds in a database that rejects writes.
func TestEmptyBatchFailsOnlyAfterClose(t *testing.T) {
	disk := diskWith(t, kv.Config{}, func(*kv.Bucket) {})
	db, err := kv.OpenReadOnly("db", kv.FileSystem(disk))
	require.NoError(t, err)
	b := bucketB(t, db)
	revisions, err := b.Apply(t.Context())
	require.NoError(t, err)
	require.Empty(t, revisions)

	require.NoError(t, db.Close())
	require.ErrorIs(t, errOf(b.Apply(t.Context())), kv.ErrClosed)
}

// A revert needs a revision from before the batch, which the earlier operations have not trimmed.
func TestBatchRevertsOnlyToAnOlderKeptRevision(t *testing.T) {
	for name, ops := range map[string][]kv.Op{
		"written by the batch": {kv.PutOp("k", []byte("new")), kv.RevertOp("k", 2)},
		"purged by the batch":  {kv.PurgeOp("k"), kv.RevertOp("k", 1)},
	} {
		t.Run(name, func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := apitest.NewBucket(t, db, kv.Config{History: 5})
				apitest.Put(t, b, "k")
				_, err := b.Apply(t.Context(), ops...)
				require.ErrorIs(t, err, kv.ErrKeyNotFound)
				require.ErrorContains(t, err, "the key does not have revision")
				require.Equal(t, "1 k=v1\n", apitest.Dump(t, b))
			})
		})
	}
}

// Submitted writes are applied in order, in memory and on a disk, and conditions see the writes
// before.
func TestSubmitInOrder(t *testing.T) {
	t.Parallel()
	onDisk, err := kv.Open("db", kv.FileSystem(crashfs.New()))
	require.NoError(t, err)
	defer onDisk.Close()
	for name, db := range map[string]*kv.DB{"memory": kv.New(), "disk": onDisk} {
		t.Run(name, func(t *testing.T) {
			const n = 1000
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
			require.NoError(t, err)
			revisions := make([]uint64, n)
			var done sync.WaitGroup
			done.Add(n + 1)
			for i := range uint64(n) {
				value := make([]byte, 20_000) // more than a group has
				b.Submit(t.Context(), kv.UpdateOp("k", value, i), func(revision uint64, err error) {
					defer done.Done()
					revisions[i] = revision
					assert.NoError(t, err)
				})
			}
			b.Submit(t.Context(), kv.CreateOp("k", nil), func(_ uint64, err error) {
				defer done.Done()
				assert.ErrorIs(t, err, kv.ErrKeyExists)
			})
			revision, err := b.Put(t.Context(), "k", nil) // after all that was submitted
			require.NoError(t, err)
			require.EqualValues(t, n+1, revision)
			done.Wait()
			for i, revision := range revisions {
				require.EqualValues(t, i+1, revision)
			}
		})
	}
}

func TestSubmitInvalid(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	ended, end := context.WithCancel(t.Context())
	end()
	var got []error
	keep := func(_ uint64, err error) { got = append(got, err) }
	b.Submit(t.Context(), kv.PutOp("a b", nil), keep)
	b.Submit(t.Context(), kv.PutOp("k", nil, kv.KeyTTL(0)), keep)
	b.Submit(ended, kv.PutOp("k", nil), keep)
	require.Len(t, got, 3)
	require.ErrorIs(t, got[0], kv.ErrInvalidKey)
	require.ErrorIs(t, got[1], kv.ErrInvalidOption)
	require.Equal(t, context.Canceled, got[2])
	st, err := b.Status(t.Context())
	require.NoError(t, err)
	require.Zero(t, st.Newest)
}

// A write whose Submit has returned does not depend on its context.
func TestSubmitOutlivesItsContext(t *testing.T) {
	underContention(t, kv.Config{}, func(t *testing.T, b *kv.Bucket) {
		var pending sync.WaitGroup
		for range 100 {
			request, finish := context.WithCancel(t.Context())
			pending.Add(1)
			b.Submit(request, kv.PutOp("k", nil), func(_ uint64, err error) {
				assert.NoError(t, err)
				pending.Done()
			})
			finish()
			time.Sleep(time.Millisecond)
		}
		pending.Wait()
	})
}

// A callback that submits the next write waits for a transaction that has reserved its key, and holds
// up neither that transaction nor other writers.
func TestSubmitFromCallback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		ctx, stop := context.WithCancel(t.Context())
		stopped := make(chan struct{})
		var next func(uint64, error)
		next = func(_ uint64, err error) {
			if err != nil {
				close(stopped)
				return
			}
			b.Submit(ctx, kv.PutOp("position", nil), next)
		}
		next(0, nil)

		const work = 100 * time.Millisecond
		defer keepCalling(time.Millisecond, func(int) {
			began := time.Now()
			assert.NoError(t, errOf(b.Put(t.Context(), "unrelated", nil)))
			assert.Less(t, time.Since(began), work/2)
		})()
		for range 10 {
			began := time.Now()
			_, err := b.Transact(t.Context(), func(tx *kv.Tx) error {
				_, _ = tx.Get("position")
				time.Sleep(work)
				return tx.Put("checkpoint", nil)
			})
			assert.NoError(t, err)
			assert.Less(t, time.Since(began), 4*work)
		}
		stop()
		<-stopped
	})
}

// In memory, a chain of callbacks does not grow the stack without limit.
func TestSubmitChainInMemory(t *testing.T) {
	const writes = 50_000
	b := apitest.NewBucket(t, kv.New(), kv.Config{})
	depth := make(chan int, 1)
	var next func(uint64, error)
	next = func(revision uint64, err error) {
		assert.NoError(t, err)
		if revision == writes {
			depth <- runtime.Callers(0, make([]uintptr, 10*writes))
			return
		}
		b.Submit(t.Context(), kv.PutOp("k", nil), next)
	}
	next(0, nil)
	require.Less(t, <-depth, 2*writes)
}
