package tests_test

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// In editInLine, this is the first function that receives a pending write.
const firstTurn = 2

// Each way to read a key finds the pending write that the function has received.
func TestReadsWithinEdit(t *testing.T) {
	type read func(ctx context.Context, old kv.Entry) (value string, err error)
	for name, open := range map[string]func(b *kv.Bucket) read{
		"History": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				history, err := b.History(ctx, old.Key)
				return string(history[len(history)-1].Value), err
			}
		},
		"GetAt": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				e, err := b.GetAt(ctx, old.Key, old.Revision)
				return string(e.Value), err
			}
		},
		"Entries": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				for e, err := range b.Entries(ctx, old.Key) {
					return string(e.Value), err
				}
				return "", nil
			}
		},
		"RevisionOf": func(b *kv.Bucket) read {
			b.Position(1) // the first call waits for the commit
			return func(_ context.Context, old kv.Entry) (string, error) {
				_, err := b.RevisionOf(b.Position(old.Revision))
				return string(old.Value), err
			}
		},
		"Watch": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				w, err := b.Watch(ctx, old.Key)
				if err != nil {
					return "", err
				}
				defer w.Stop()
				e, err := w.Next(ctx)
				return string(e.Value), err
			}
		},
		"Transact": func(b *kv.Bucket) read {
			return func(ctx context.Context, old kv.Entry) (string, error) {
				var e kv.Entry
				_, err := b.Transact(ctx, func(tx *kv.Tx) (err error) {
					e, err = tx.Get(old.Key)
					return err
				})
				return string(e.Value), err
			}
		},
		"Map": func(b *kv.Bucket) read {
			m := typed.New[int](b).Map("n")
			return func(ctx context.Context, old kv.Entry) (string, error) {
				n, _, err := m.Get(ctx, old.Key)
				return strconv.Itoa(n), err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, _ := slowDisk(t, kv.Config{})
				read := open(b)
				errs := editInLine(t, b, 10, func(i int, old kv.Entry) ([]byte, error) {
					if i > 0 {
						value, err := read(t.Context(), old)
						assert.NoError(t, err)
						assert.Equal(t, string(old.Value), value)
					}
					return increment(old)
				})
				require.NoError(t, errors.Join(errs...))
				requireCount(t, b, 10)
			})
		})
	}
}

// A revert reads the revision that the function has received.
func TestRevertWithinEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{History: 5})
		reverted := false
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn && !reverted {
				reverted = true
				_, err := b.Revert(t.Context(), old.Key, old.Revision)
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		requireCount(t, b, 5)
	})
}

// Unlike a revert, a put reads nothing, so Submit need not wait for the pending write of its key.
func TestSubmitWithinEditDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		result := make(chan error, 1)
		submitted := false
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn && !submitted {
				submitted = true
				began := time.Now()
				b.Submit(t.Context(), kv.PutOp(old.Key, []byte("0")), func(_ uint64, err error) { result <- err })
				assert.Zero(t, time.Since(began))
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.NoError(t, <-result)
	})
}

// A function that has received one key of a pending batch finds the other key too.
func TestEditSeesWholeBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		sawBatch := false
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn-1 { // the batch queues behind this Edit, and both behind the Put
				go func() { _, _ = b.PutString(t.Context(), "ahead", "") }()
				time.Sleep(time.Microsecond)
				time.AfterFunc(time.Microsecond, func() {
					_, _ = b.Apply(t.Context(), kv.PutOp("twin", []byte("100")), kv.PutOp("n", []byte("100")))
				})
			}
			if string(old.Value) == "100" {
				sawBatch = true
				_, err := b.Get(t.Context(), "twin")
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.True(t, sawBatch)
	})
}

// A slow function delays only the reads of pending keys, and those by no more than one commit.
func TestSlowEditAndOtherReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		others := typed.With(b, typed.Codec[[]byte]{Decode: func([]byte) ([]byte, error) { return nil, nil }}).Map("first")
		_, _, err := others.Get(t.Context(), "first")
		require.NoError(t, err)
		readAll := func() {
			began := time.Now()
			_, err := b.Get(t.Context(), "first")
			assert.NoError(t, err)
			_, err = b.History(t.Context(), "first")
			assert.NoError(t, err)
			_, _, err = others.Get(t.Context(), "first")
			assert.NoError(t, err)
			assert.Zero(t, time.Since(began))

			impatient, cancel := context.WithTimeout(t.Context(), time.Microsecond)
			defer cancel()
			_, err = b.Get(impatient, "n")
			assert.Equal(t, context.DeadlineExceeded, err)
			requireCount(t, b, firstTurn)
			assert.LessOrEqual(t, time.Since(began), 20*time.Millisecond+slowFsync)
		}
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			if i == firstTurn {
				go readAll()
				time.Sleep(time.Minute)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
	})
}

// Functions that always read their key rarely stall a group, so they take about one fsync each.
func TestEditsThatReadRarelyStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 200
		b, _ := slowDisk(t, kv.Config{})
		began := time.Now()
		var stalled time.Duration
		errs := editInLine(t, b, n, func(_ int, old kv.Entry) ([]byte, error) {
			called := time.Now()
			_, _ = b.Get(t.Context(), "n")
			stalled += time.Since(called)
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.Less(t, time.Since(began), n*slowFsync*11/10)
		require.Less(t, stalled, n*slowFsync/10)
	})
}

// putsBesideEdits returns how many Puts one goroutine makes during 200 fsyncs, while others edit keys.
func putsBesideEdits(t *testing.T, editors, keys int, edit func(b *kv.Bucket, key string) error) (puts int) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		end := time.Now().Add(200 * slowFsync)
		var all sync.WaitGroup
		for i := range editors {
			all.Go(func() {
				rng := rand.New(rand.NewPCG(uint64(i), 1))
				for time.Now().Before(end) {
					assert.NoError(t, edit(b, "account."+strconv.Itoa(rng.IntN(keys))))
				}
			})
		}
		for ; time.Now().Before(end); puts++ {
			_, err := b.PutString(t.Context(), "log", "")
			require.NoError(t, err)
		}
		all.Wait()
	})
	return puts
}

// Functions that read do not delay other writers, however many keys they are spread over.
func TestEditsThatReadDelayNoPut(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // otherwise a race decides whether a Put joins the next group
	ctx := context.Background()
	get := func(b *kv.Bucket, key string) { _, _ = b.Get(ctx, key) }
	reads := map[string]func(b *kv.Bucket, key string){
		"Get":    get,
		"Status": func(b *kv.Bucket, _ string) { _, _ = b.Status(ctx) },
		"Get on another goroutine": func(b *kv.Bucket, key string) {
			var reader sync.WaitGroup
			reader.Go(func() { get(b, key) })
			reader.Wait()
		},
	}
	alone := putsBesideEdits(t, 8, 1000, func(b *kv.Bucket, key string) error {
		_, err := b.PutString(ctx, key, "")
		return err
	})
	for name, read := range reads {
		edit := func(b *kv.Bucket, key string) error {
			_, err := b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
				read(b, key)
				return increment(old)
			})
			return err
		}
		for _, keys := range []int{1, 10, 50} {
			assert.Greater(t, putsBesideEdits(t, 32, keys, edit), alone*8/10, "%s of %d keys", name, keys)
		}
	}
}

// editReading edits keys with functions that read them, on many goroutines, until ctx is done.
func editReading(ctx context.Context, b *kv.Bucket, editors, keys int) {
	var all sync.WaitGroup
	for i := range editors {
		all.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 1))
			for ctx.Err() == nil {
				key := "other." + strconv.Itoa(rng.IntN(keys))
				_, _ = b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
					_, _ = b.Get(ctx, key)
					return increment(old)
				})
			}
		})
	}
	all.Wait()
}

// afterStalls returns a bucket in which functions have been reading, and have stopped.
func afterStalls(t *testing.T) *kv.Bucket {
	b, _ := slowDisk(t, kv.Config{})
	ctx, stop := context.WithTimeout(t.Context(), 80*slowFsync)
	defer stop()
	editReading(ctx, b, 8, 4)
	return b
}

// fsyncsPerEdit returns how long the goroutines that edit one key wait for each Edit. If they share
// no fsync, that is at least their number.
func fsyncsPerEdit(t *testing.T, b *kv.Bucket, key string, editors int, edit func(kv.Entry) ([]byte, error)) float64 {
	const rounds = 50
	began := time.Now()
	var all sync.WaitGroup
	for range editors {
		all.Go(func() {
			for range rounds {
				_, err := b.Edit(t.Context(), key, edit)
				assert.NoError(t, err)
			}
		})
	}
	all.Wait()
	return float64(time.Since(began)) / float64(rounds*slowFsync)
}

// incrementSlowly takes a tenth of an fsync.
func incrementSlowly(old kv.Entry) ([]byte, error) {
	time.Sleep(slowFsync / 10)
	return increment(old)
}

// The Edits of a key share fsyncs although the functions of other keys are reading.
func TestEditsThatReadLeaveOtherKeysAlone(t *testing.T) {
	for _, keys := range []int{4, 50} {
		synctest.Test(t, func(t *testing.T) {
			b, _ := slowDisk(t, kv.Config{})
			ctx, stop := context.WithCancel(t.Context())
			var readers sync.WaitGroup
			readers.Go(func() { editReading(ctx, b, 16, keys) })
			time.Sleep(400 * slowFsync)
			assert.Less(t, fsyncsPerEdit(t, b, "n", 32, increment), 4.0, "%d keys", keys)
			stop()
			readers.Wait()
		})
	}
}

// The Edits of a new key share fsyncs at once after the functions of other keys have read.
func TestEditsAfterOthersHaveRead(t *testing.T) {
	for _, editors := range []int{4, 10, 32} {
		synctest.Test(t, func(t *testing.T) {
			assert.Less(t, fsyncsPerEdit(t, afterStalls(t), "n", editors, increment), 2.0, "%d editors", editors)
		})
	}
}

// A key that has stalled gets turns again, although another key could use up the time of each group.
func TestStalledKeyDoesNotStarve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		errs := editInLine(t, b, firstTurn+1, func(_ int, old kv.Entry) ([]byte, error) {
			_, _ = b.Get(t.Context(), "n")
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))

		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		for range 64 {
			others.Go(func() {
				for ctx.Err() == nil {
					_, _ = b.Edit(ctx, "busy", incrementSlowly)
				}
			})
		}
		others.Go(func() { // keeps the disk busy, so that both keys wait for the same group
			for ctx.Err() == nil {
				_, _ = b.PutString(ctx, "log", "")
			}
		})
		time.Sleep(10 * slowFsync)
		assert.Less(t, fsyncsPerEdit(t, b, "n", 16, incrementSlowly), 16.0)
		stop()
		others.Wait()
	})
}

// In a full bucket too, a read of a key that the group leaves alone does not wait. The budget of
// a group grows to the duration of an fsync.
func TestEditsThatEvictShareFsync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 100
		b, syncs := slowDisk(t, kv.Config{History: kv.MaxHistory, MaxBytes: 100, Evict: true})
		errs := editInLine(t, b, n, func(_ int, old kv.Entry) ([]byte, error) {
			_, _ = b.Get(t.Context(), "config")
			return incrementSlowly(old)
		})
		require.NoError(t, errors.Join(errs...))
		requireCount(t, b, n)
		require.Less(t, syncs.Load(), int64(n/5))
	})
}

// A listing of other keys does not keep Edits from sharing an fsync.
func TestEditsThatListOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, syncs := slowDisk(t, kv.Config{})
		errs := editInLine(t, b, 100, func(_ int, old kv.Entry) ([]byte, error) {
			for _, err := range b.Entries(t.Context(), "config.>") {
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.Less(t, syncs.Load(), int64(5))
	})
}

// A function that is slow for once, while another goroutine reads, does not end the sharing.
func TestRareSlowEditBesideReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, syncs := slowDisk(t, kv.Config{})
		errs := editInLine(t, b, 400, func(i int, old kv.Entry) ([]byte, error) {
			if i%100 == firstTurn {
				go func() { _, _ = b.Get(t.Context(), "n") }()
				time.Sleep(3 * slowFsync)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.Less(t, syncs.Load(), int64(20))
	})
}

// A function does not find a key that the write it has received has evicted.
func TestEditSeesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxBytes = 100
		b, _ := slowDisk(t, kv.Config{MaxBytes: maxBytes, Evict: true})
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) ([]byte, error) {
			switch i {
			case firstTurn - 1:
				return make([]byte, maxBytes-len(old.Key)), nil
			case firstTurn:
				impatient, cancel := context.WithTimeout(t.Context(), slowFsync*3/5)
				defer cancel()
				_, err := b.Get(impatient, "first")
				assert.Equal(t, context.DeadlineExceeded, err)
				_, err = b.Get(t.Context(), "first") // during the fsync
				assert.ErrorIs(t, err, kv.ErrKeyNotFound)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
	})
}

// OnlyChanges does not skip a value that the write which the function has received has replaced.
func TestLoadWithinEdit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := slowDisk(t, kv.Config{})
		written := -1
		errs := editInLine(t, b, 5, func(i int, old kv.Entry) (_ []byte, err error) {
			if i == firstTurn && written < 0 {
				written, err = b.Load(t.Context(), maps.All(map[string][]byte{"n": []byte("1")}), kv.OnlyChanges())
				assert.NoError(t, err)
			}
			return increment(old)
		})
		require.NoError(t, errors.Join(errs...))
		require.Equal(t, 1, written)
	})
}
