package tests_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// slowFsync is the duration of an fsync of slowDisk.
const slowFsync = 5 * time.Millisecond

// editInLine calls Edit of the key "n" n times, each when the call before it waits, and returns the
// errors. On a slow disk the first call commits alone, and the second begins the next group.
func editInLine(t *testing.T, b *kv.Bucket, n int, edit func(i int, old kv.Entry) ([]byte, error), opts ...kv.PutOption) []error {
	errs := make([]error, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			_, errs[i] = b.Edit(t.Context(), "n", func(old kv.Entry) ([]byte, error) { return edit(i, old) }, opts...)
		})
		synctest.Wait()
	}
	all.Wait()
	return errs
}

func requireCount(t *testing.T, b *kv.Bucket, want int) {
	t.Helper()
	e, err := b.Get(t.Context(), "n")
	require.NoError(t, err)
	require.Equal(t, strconv.Itoa(want), string(e.Value))
}

// Waiting Edits run once, in order and on exact revisions, and share an fsync, even if some fail.
func TestEditsShareFsync(t *testing.T) {
	for name, cfg := range map[string]kv.Config{
		"plain":      {},
		"history":    {History: 5},
		"TTL":        {TTL: time.Hour},
		"evicting":   {History: 64, MaxBytes: 50, Evict: true},
		"compressed": {Compression: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, syncs := slowDisk(t, cfg)
				errLimit := errors.New("limit")
				calls, written := 0, 0
				errs := editInLine(t, b, 100, func(i int, old kv.Entry) ([]byte, error) {
					assert.Equal(t, calls, i)
					calls++
					if i > 0 {
						assert.Equal(t, strconv.Itoa(written), string(old.Value))
						assert.EqualValues(t, written+1, old.Revision)
					}
					if i%2 == 1 {
						return nil, errLimit
					}
					written++
					return increment(old)
				})
				for i, err := range errs {
					require.Equal(t, i%2 == 1, err == errLimit, "%d: %v", i, err)
				}
				require.Equal(t, 100, calls)
				require.LessOrEqual(t, syncs.Load(), int64(10))
				requireCount(t, b, 50)
			})
		})
	}
}

// The window of a rate limiter keeps its deadline through a shared fsync.
func TestEditsKeepPendingDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		deadline := time.Now().Add(time.Minute)
		errs := editInLine(t, b, 10, func(i int, old kv.Entry) ([]byte, error) {
			if i > 0 {
				assert.WithinDuration(t, deadline, old.Expires, 0)
			}
			return increment(old)
		}, kv.KeyTTL(time.Minute), kv.KeepTTL())
		require.NoError(t, errors.Join(errs...))
	})
}

// A write that can expire loads all keys, also in a turn.
func TestEditWithTTLLoadsAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := []kv.OpenOption{kv.FileSystem(crashfs.New()), kv.LoadOnDemand(), kv.SegmentSize(64 << 10)}
		db, err := kv.Open("db", opts...)
		require.NoError(t, err)
		addJobs(t, apitest.NewBucket(t, db, kv.Config{Bucket: "B"}), 2000)
		require.NoError(t, db.Close())
		db, err = kv.Open("db", opts...)
		require.NoError(t, err)
		defer db.Close()
		b, err := db.Bucket(t.Context(), "B")
		require.NoError(t, err)
		var last sync.WaitGroup
		_, err = b.Edit(t.Context(), "n", func(old kv.Entry) ([]byte, error) {
			last.Go(func() { assert.NoError(t, errOf(b.Edit(t.Context(), "n", increment, kv.KeyTTL(time.Hour)))) })
			synctest.Wait()
			assert.False(t, db.Metrics().Buckets["B"].Loaded)
			return increment(old)
		})
		require.NoError(t, err)
		last.Wait()
		require.True(t, db.Metrics().Buckets["B"].Loaded)
	})
}

// If the shared fsync fails, its error replaces each result, and no write is visible.
func TestEditsShareFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{})
		putAll(t, b, "first")
		var syncs atomic.Int32
		disk.Before(func(call crashfs.Call) {
			if call.Kind != crashfs.Sync {
				return
			}
			if syncs.Add(1) == 2 {
				disk.Fail(call.N, syscall.EIO)
			}
			time.Sleep(slowFsync)
		})
		errs := editInLine(t, b, 10, func(i int, old kv.Entry) ([]byte, error) {
			if i == 5 {
				return nil, errors.New("rests on a write that fails")
			}
			return increment(old)
		})
		require.NoError(t, errs[0])
		for _, err := range errs[1:] {
			require.ErrorIs(t, err, kv.ErrReadOnly)
		}
		requireCount(t, b, 1)
	})
}

// Functions that write to the bucket get no turns, in which they would wait for the leader.
func TestEditsThatWriteDelayNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fsync = 100 * time.Microsecond // far below the budget of a turn
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		b := apitest.NewBucket(t, db, kv.Config{})
		putAll(t, b, "first")
		disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.Sync {
				time.Sleep(fsync)
			}
		})
		errs := editInLine(t, b, 10, func(_ int, old kv.Entry) ([]byte, error) {
			began := time.Now()
			_, err := b.PutString(t.Context(), "other", "x")
			assert.NoError(t, err)
			assert.Equal(t, fsync, time.Since(began))
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		requireCount(t, b, 10)
	})
}

// An Edit does not overtake a write that its goroutine has submitted.
func TestEditFollowsSubmit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		var received []string
		errs := editInLine(t, b, 3, func(i int, old kv.Entry) ([]byte, error) {
			received = append(received, string(old.Value))
			if i == 2 && string(old.Value) == "2" {
				b.Submit(t.Context(), kv.PutOp("n", []byte("100")), func(uint64, error) {})
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		synctest.Wait()
		requireCount(t, b, 101)
		require.Equal(t, []string{"", "1", "2", "100"}, received)
	})
}

// A function can close the database in its turn. Each Edit is then written or fails with ErrClosed.
func TestCloseInSharedEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		db, err := kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		b := apitest.NewBucket(t, db, kv.Config{})
		disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.Sync {
				time.Sleep(slowFsync)
			}
		})
		errs := editInLine(t, b, 10, func(i int, old kv.Entry) ([]byte, error) {
			if i == 5 {
				assert.NoError(t, db.Close())
			}
			return increment(old)
		})
		written := 0
		for _, err := range errs {
			if err == nil {
				written++
				continue
			}
			require.ErrorIs(t, err, kv.ErrClosed)
		}
		db, err = kv.Open("db", kv.FileSystem(disk))
		require.NoError(t, err)
		defer db.Close()
		b, err = db.Bucket(t.Context(), b.Name())
		require.NoError(t, err)
		requireCount(t, b, written)
	})
}

// Edits never overlap or make each other retry, whichever of them are slow, fail, panic or leave.
func TestEditsUnderTrouble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{MaxValueSize: 100})
		errOwn := errors.New("own")
		var running, written atomic.Int32
		edit := func(trouble int, patience time.Duration) {
			defer func() { _ = recover() }()
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			var calls int
			var read uint64
			revision, err := b.Edit(ctx, "n", func(old kv.Entry) ([]byte, error) {
				calls++
				read = old.Revision
				assert.Equal(t, 1, calls)
				assert.EqualValues(t, 1, running.Add(1))
				defer running.Add(-1)
				switch trouble {
				case 0:
					time.Sleep(patience / 3)
				case 1:
					panic("in its turn")
				case 2:
					runtime.Goexit()
				case 3:
					return nil, errOwn
				case 4:
					cancel()
				case 5:
					return make([]byte, 101), nil
				case 6:
					_, _ = b.PutString(ctx, "other", "x")
				}
				return increment(old)
			})
			if err == nil {
				written.Add(1)
			}
			if err == nil || err == errOwn {
				status, err := b.Status(t.Context())
				assert.NoError(t, err)
				assert.GreaterOrEqual(t, status.Newest, max(read, revision), "returned before it was durable")
			}
		}
		var all sync.WaitGroup
		for id := range uint64(16) {
			all.Go(func() {
				random := rand.New(rand.NewPCG(id, 0))
				for range 100 {
					trouble := random.IntN(60)
					patience := time.Duration(random.Int64N(int64(10 * slowFsync)))
					var call sync.WaitGroup
					call.Go(func() { edit(trouble, patience) })
					call.Wait()
				}
			})
		}
		all.Wait()
		requireCount(t, b, int(written.Load()))
	})
}

// An Edit that other writes interrupt counts retries, in its own attempts and in its transaction.
func TestEditCountsRetries(t *testing.T) {
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{})
	calls := 0
	_, err := b.Edit(t.Context(), "n", func(old kv.Entry) ([]byte, error) {
		calls++
		if calls <= 2 {
			_, err := b.PutString(t.Context(), "n", "10")
			assert.NoError(t, err)
		}
		return increment(old)
	})
	require.NoError(t, err)
	requireCount(t, b, 11)
	m := db.Metrics().Buckets[b.Name()]
	require.EqualValues(t, 2, m.Retries)
	require.Zero(t, m.ConditionRejections)
}
