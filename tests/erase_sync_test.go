package tests_test

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// afterBurst is longer than the pause that ends a burst of erasures.
const afterBurst = 6 * time.Second

// exactErasures is how many erasures in a row save the exact state.
const exactErasures = 4

// openErasing opens a bucket with a history on a simulated disk.
func openErasing(t *testing.T, disk *crashfs.FS, policy kv.OpenOption) (*kv.DB, *kv.Bucket) {
	db, err := kv.Open("db", kv.FileSystem(disk), policy)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
	require.NoError(t, err)
	return db, b
}

// erasures each write a new key twice, and then remove revisions of it.
var erasures = map[string]func(t *testing.T, b *kv.Bucket, key string){
	"value": func(t *testing.T, b *kv.Bucket, key string) {
		apitest.Put(t, b, key, key)
		require.NoError(t, errOf(b.Erase(t.Context(), key, math.MaxUint64)))
	},
	"history": func(t *testing.T, b *kv.Bucket, key string) {
		first := revise(t, b, key, "1")
		apitest.Put(t, b, key)
		require.NoError(t, errOf(b.Erase(t.Context(), key, first)))
	},
	"marker": func(t *testing.T, b *kv.Bucket, key string) {
		apitest.Put(t, b, key)
		require.NoError(t, errOf(b.Delete(t.Context(), key)))
		require.NoError(t, b.PurgeDeletes(t.Context(), 0))
	},
}

// beginBurst erases until the saved state is provisional.
func beginBurst(t *testing.T, b *kv.Bucket, erase func(*testing.T, *kv.Bucket, string)) {
	for i := range exactErasures + 1 {
		erase(t, b, fmt.Sprint("burst.", i))
	}
}

// isExact reports whether a bucket knows that a revision has created its key below "new".
func isExact(t *testing.T, b *kv.Bucket, revision uint64) bool {
	_, err := b.ChangesSince(t.Context(), "new.>", revision-1)
	if err != nil {
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	}
	return err == nil
}

func TestErasuresAddNoSyncs(t *testing.T) {
	const rounds = 50
	for name, erase := range erasures {
		for policy, option := range map[string]kv.OpenOption{"never": kv.SyncNever(), "every": kv.SyncEvery(time.Hour)} {
			t.Run(name+"/"+policy, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					_, b := openErasing(t, disk, option)
					b.Position(revise(t, b, "first", "1"))
					beginBurst(t, b, erase)
					var syncs atomic.Int64
					disk.Before(func(c crashfs.Call) {
						if c.Kind == crashfs.Sync || c.Kind == crashfs.SyncDir {
							syncs.Add(1)
						}
					})
					for i := range rounds {
						erase(t, b, fmt.Sprint(i))
						time.Sleep(time.Second)
					}
					require.Zero(t, syncs.Load())
				})
			})
		}
	}
}

// requireSoundResume checks that a follower with the keys of a position ends with those of the
// bucket, unless the position is lost. It reports whether the follower has resumed.
func requireSoundResume(t *testing.T, b *kv.Bucket, position string, known []string) bool {
	t.Helper()
	w, err := b.Watch(t.Context(), ">", kv.Resume(position))
	if err != nil {
		require.ErrorIs(t, err, kv.ErrPositionLost)
		return false
	}
	defer w.Stop()
	has := map[string]bool{}
	for _, key := range known {
		has[key] = true
	}
	for e, err := range w.Events(t.Context()) {
		require.NoError(t, err)
		if e.CaughtUp {
			break
		}
		has[e.Key] = e.Operation == kv.Put
	}
	var got []string
	for key, present := range has {
		if present {
			got = append(got, key)
		}
	}
	require.ElementsMatch(t, keysWithValue(t, b), got, "after %s", position)
	return true
}

func keysWithValue(t *testing.T, b *kv.Bucket) (keys []string) {
	for key, err := range b.Keys(t.Context(), ">") {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	return keys
}

// Wherever the bucket is opened next, no position hides a removal.
func TestPositionsDuringErasures(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](1, 4) {
		synctest.Test(t, func(t *testing.T) {
			ctx, rng, disk := t.Context(), rand.New(rand.NewPCG(seed, 1)), crashfs.New()
			db, b := openErasing(t, disk, kv.SyncNever())
			known := map[string][]string{}
			check := func(b *kv.Bucket) {
				for position, keys := range known {
					requireSoundResume(t, b, position, keys)
				}
			}
			openLive := func() (*kv.DB, *kv.Bucket) {
				db, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
				require.NoError(t, err)
				return db, bucket(t, db, "B")
			}
			b.Position(revise(t, b, "first", "1"))
			laggingDB, lagging := openLive()
			for step := range 40 {
				key := fmt.Sprint(rng.IntN(4))
				switch rng.IntN(10) {
				case 0:
					beginBurst(t, b, erasures["value"])
				case 1:
					require.NoError(t, errOf(b.Erase(ctx, key, math.MaxUint64)))
				case 2:
					require.NoError(t, errOf(b.Delete(ctx, key)))
					require.NoError(t, b.PurgeDeletes(ctx, 0))
				case 3:
					require.NoError(t, db.Sync(ctx))
				case 4:
					synctest.Sleep(afterBurst)
				default:
					known[b.Position(revise(t, b, key, "1"))] = keysWithValue(t, b)
				}
				for _, image := range []*crashfs.FS{disk.Everything(), disk.Strict(), disk.Mix(rng)} {
					db, b := openErasing(t, image, kv.SyncNever())
					check(b)
					apitest.Put(t, b, "later")
					check(b)
					require.NoError(t, db.Close())
				}
				liveDB, live := openLive()
				check(live)
				require.NoError(t, liveDB.Close())
				if step%5 == 0 {
					check(lagging)
				}
			}
			require.NoError(t, laggingDB.Close())
		})
	}
}

// A crash during a burst makes the past unknown, but not what follows. All other crashes leave the
// exact state.
func TestStateAfterErasures(t *testing.T) {
	const many = 2 * exactErasures
	nothing := func(*kv.DB) error { return nil }
	for name, c := range map[string]struct {
		sync   kv.OpenOption
		rounds int
		end    func(*kv.DB) error
		exact  bool
	}{
		"always": {kv.SyncAlways(), many, nothing, true},
		"few":    {kv.SyncNever(), exactErasures, nothing, true},
		"burst":  {kv.SyncNever(), many, nothing, false},
		"pause":  {kv.SyncNever(), many, func(*kv.DB) error { time.Sleep(afterBurst); return nil }, true},
		"sync":   {kv.SyncNever(), many, func(db *kv.DB) error { return db.Sync(context.Background()) }, true},
		"close":  {kv.SyncNever(), many, (*kv.DB).Close, true},
	} {
		for kind, erase := range erasures {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, disk := t.Context(), crashfs.New()
					db, b := openErasing(t, disk, c.sync)
					for i := range c.rounds {
						erase(t, b, fmt.Sprint(i))
						require.NoError(t, errOf(b.Erase(ctx, "absent", math.MaxUint64))) // this does not count
					}
					isExact := func(b *kv.Bucket, revision uint64, position string) bool {
						return isExact(t, b, revision) && resumes(t, b, kv.Resume(position))
					}
					revision := revise(t, b, "new.1", "1")
					position := b.Position(revision)
					require.True(t, isExact(b, revision, position))
					require.NoError(t, c.end(db))
					synctest.Wait()

					disk = disk.Everything()
					db, b = openErasing(t, disk, kv.SyncAlways())
					require.Equal(t, c.exact, isExact(b, revision, position))
					if kind == "history" {
						cut := fmt.Sprint(c.rounds - 1)
						require.ErrorIs(t, errOf(b.Undo(ctx, cut, revision-1)), kv.ErrHistoryTrimmed)
					}
					revision = revise(t, b, "new.2", "1")
					position = b.Position(revision)
					require.NoError(t, db.Close())
					_, b = openErasing(t, disk, kv.SyncAlways())
					require.True(t, isExact(b, revision, position))
				})
			})
		}
	}
}

// One call leaves the exact state, however many batches it takes, and makes few fsyncs.
func TestStateAfterLargeErasure(t *testing.T) {
	t.Parallel()
	const keys, maxSyncs = 12_000, 16
	ctx, disk := t.Context(), crashfs.New()
	_, b := openErasing(t, disk, kv.SyncNever())
	ops := make([]kv.Op, keys)
	for i := range ops {
		ops[i] = kv.PutOp(fmt.Sprintf("old.%05d", i), nil)
	}
	require.NoError(t, errOf(b.Apply(ctx, ops...)))
	require.NoError(t, errOf(b.Apply(ctx, ops...)))
	revision := revise(t, b, "new.1", "1")
	keysWithValue(t, b) // the erasure then proceeds in key order, and each batch widens the gaps
	var syncs atomic.Int64
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Sync || c.Kind == crashfs.SyncDir {
			syncs.Add(1)
		}
	})
	require.NoError(t, errOf(b.Erase(ctx, "old.>", keys)))
	require.LessOrEqual(t, syncs.Load(), int64(maxSyncs))
	_, b = openErasing(t, disk.Everything(), kv.SyncNever())
	require.True(t, isExact(t, b, revision))
}

// A hookedBuffer calls a function before its first write.
type hookedBuffer struct {
	bytes.Buffer
	first func()
}

func (w *hookedBuffer) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		w.first()
	}
	return w.Buffer.Write(p)
}

// A backup has the exact state, also if a burst continues while it is written.
func TestBackupDuringErasures(t *testing.T) {
	ctx := t.Context()
	db, b := openErasing(t, crashfs.New(), kv.SyncNever())
	require.NoError(t, errOf(db.CreateBucket(ctx, kv.Config{Bucket: "A"}))) // is written first
	beginBurst(t, b, erasures["history"])
	revision := revise(t, b, "new.1", "1")
	archive := &hookedBuffer{first: func() { beginBurst(t, b, erasures["history"]) }}
	require.NoError(t, db.Backup(ctx, archive))

	dir := t.TempDir()
	require.NoError(t, kv.Restore(ctx, archive, dir))
	restored, err := kv.Open(dir)
	require.NoError(t, err)
	defer restored.Close()
	require.True(t, isExact(t, bucket(t, restored, "B"), revision))
}

// loseValue lets a value expire early with its successor, which the bucket saves in its catalog.
func loseValue(t *testing.T, _ *kv.DB, b *kv.Bucket) {
	revise(t, b, "lost", "1")
	revise(t, b, "lost", "2", kv.KeyTTL(time.Second))
	time.Sleep(2 * time.Second)
	apitest.Put(t, b, "after")
}

// Other saves replace the provisional state, so the next erasure must save it again.
func TestErasureAfterOtherSave(t *testing.T) {
	for name, save := range map[string]func(*testing.T, *kv.DB, *kv.Bucket){
		"configuration": func(t *testing.T, db *kv.DB, _ *kv.Bucket) {
			require.NoError(t, errOf(db.UpdateBucket(t.Context(), kv.Config{Bucket: "B", History: 5, Description: "new"})))
		},
		"loss": loseValue,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				db, b := openErasing(t, disk, kv.SyncNever())
				erase := erasures["history"]
				beginBurst(t, b, erase)
				save(t, db, b)
				erase(t, b, "c")
				cut := revise(t, b, "later", "1") - 1
				_, b = openErasing(t, disk.Everything(), kv.SyncNever())
				require.ErrorIs(t, errOf(b.Undo(t.Context(), "c", cut)), kv.ErrHistoryTrimmed)
			})
		})
	}
}

// After a crash during a burst, no time before it may get the newest state for an answer.
func TestTimeOfMarkersAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		_, b := openErasing(t, disk, kv.SyncNever())
		beginBurst(t, b, erasures["marker"])
		apitest.Put(t, b, "kept", "a")
		time.Sleep(time.Second)
		hadValue := time.Now()
		time.Sleep(time.Second)
		require.NoError(t, errOf(b.Delete(ctx, "a")))
		require.NoError(t, b.PurgeDeletes(ctx, 0))

		_, recovered := openErasing(t, disk.Everything(), kv.SyncNever())
		reader, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer reader.Close()
		for _, b := range []*kv.Bucket{recovered, bucket(t, reader, "B")} {
			revision, err := b.RevisionAt(ctx, hadValue)
			if err == nil {
				_, err = b.GetAt(ctx, "a", revision)
			}
			require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		}
	})
}

// An erasure between two batches of a smaller History saves its gaps with the new configuration.
func TestErasureDuringNewConfiguration(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, disk := t.Context(), crashfs.New()
		db, b := openErasing(t, disk, kv.SyncAlways())
		ops := make([]kv.Op, 9000)
		for i := range ops {
			ops[i] = kv.PutOp(fmt.Sprint(i/3), nil)
		}
		require.NoError(t, errOf(b.Apply(ctx, ops...)))
		first := revise(t, b, "cut", "1")
		apitest.Put(t, b, "cut")

		resume := make(chan struct{})
		disk.Before(func(crashfs.Call) { <-resume })
		var calls sync.WaitGroup
		calls.Go(func() { assert.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "B", History: 2}))) })
		synctest.Wait()
		calls.Go(func() { assert.NoError(t, errOf(b.Erase(ctx, "cut", first))) })
		synctest.Wait()
		close(resume)
		calls.Wait()

		db, err := kv.Open("db", kv.FileSystem(disk.Strict()))
		require.NoError(t, err)
		defer db.Close()
		require.EqualValues(t, 2, bucket(t, db, "B").Config().History)
	})
}

func TestLiveReaderAfterErasures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		_, b := openErasing(t, disk, kv.SyncNever())
		beginBurst(t, b, erasures["history"])
		revision := revise(t, b, "new.1", "1")
		db, err := kv.OpenReadOnly("db", kv.FileSystem(disk), kv.Live())
		require.NoError(t, err)
		defer db.Close()
		live := bucket(t, db, "B")
		require.False(t, isExact(t, live, revision))
		time.Sleep(afterBurst)
		require.True(t, isExact(t, live, revision))
	})
}
