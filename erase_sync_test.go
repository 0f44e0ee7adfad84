package kv_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// afterBurst is longer than the pause that ends a burst of erasures.
const afterBurst = 2 * time.Minute

// openErasing opens a bucket with a history on a simulated disk.
func openErasing(t *testing.T, disk *crashfs.FS, sync kv.OpenOption) (*kv.DB, *kv.Bucket) {
	db, err := kv.Open("db", kv.FileSystem(disk), sync)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
	require.NoError(t, err)
	return db, b
}

// erasures each write a new key twice, and then remove revisions of it.
var erasures = map[string]func(t *testing.T, b *kv.Bucket, key string){
	"value": func(t *testing.T, b *kv.Bucket, key string) {
		put(t, b, key, key)
		require.NoError(t, errOf(b.Erase(t.Context(), key, math.MaxUint64)))
	},
	"history": func(t *testing.T, b *kv.Bucket, key string) {
		first := revise(t, b, key, "1")
		put(t, b, key)
		require.NoError(t, errOf(b.Erase(t.Context(), key, first)))
	},
	"marker": func(t *testing.T, b *kv.Bucket, key string) {
		put(t, b, key)
		require.NoError(t, errOf(b.Delete(t.Context(), key)))
		require.NoError(t, b.PurgeDeletes(t.Context(), 0))
	},
}

func TestErasuresAddNoSyncs(t *testing.T) {
	const rounds, appends = 50, 3
	for name, erase := range erasures {
		for policy, c := range map[string]struct {
			option kv.OpenOption
			syncs  int64
		}{
			"never":  {kv.SyncNever(), 0},
			"every":  {kv.SyncEvery(time.Hour), 0},
			"always": {kv.SyncAlways(), rounds * appends},
		} {
			t.Run(name+"/"+policy, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := crashfs.New()
					_, b := openErasing(t, disk, c.option)
					b.Position(revise(t, b, "first", "1"))
					erase(t, b, "a")
					erase(t, b, "b")
					var syncs atomic.Int64
					disk.Before(func(c crashfs.Call) {
						if c.Kind == crashfs.Sync || c.Kind == crashfs.SyncDir {
							syncs.Add(1)
						}
					})
					for i := range rounds {
						erase(t, b, fmt.Sprint(i))
						time.Sleep(10 * time.Second)
					}
					require.Equal(t, c.syncs, syncs.Load())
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
	for seed := range uint64(8) {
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
				case 0, 1:
					require.NoError(t, errOf(b.Erase(ctx, key, math.MaxUint64)))
				case 2:
					require.NoError(t, errOf(b.Delete(ctx, key)))
					require.NoError(t, b.PurgeDeletes(ctx, 0))
				case 3:
					require.NoError(t, db.Sync(ctx))
				case 4:
					time.Sleep(afterBurst)
					synctest.Wait()
				default:
					known[b.Position(revise(t, b, key, "1"))] = keysWithValue(t, b)
				}
				for _, image := range []*crashfs.FS{disk.Everything(), disk.Strict(), disk.Mix(rng)} {
					db, b := openErasing(t, image, kv.SyncNever())
					check(b)
					put(t, b, "later")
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

// A crash during a burst makes the past unknown, but not what follows. A single erasure, a pause
// and Close each leave the exact state.
func TestStateAfterErasures(t *testing.T) {
	for name, c := range map[string]struct {
		rounds int
		end    func(*kv.DB) error
		exact  bool
	}{
		"single": {1, func(*kv.DB) error { return nil }, true},
		"burst":  {3, func(*kv.DB) error { return nil }, false},
		"pause":  {3, func(*kv.DB) error { time.Sleep(afterBurst); return nil }, true},
		"close":  {3, (*kv.DB).Close, true},
	} {
		for kind, erase := range erasures {
			t.Run(name+"/"+kind, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					ctx, disk := t.Context(), crashfs.New()
					db, b := openErasing(t, disk, kv.SyncAlways())
					for i := range c.rounds {
						erase(t, b, fmt.Sprint(i))
					}
					// isExact reports whether the bucket knows that a revision has created its key.
					isExact := func(b *kv.Bucket, revision uint64, position string) bool {
						_, err := b.ChangesSince(ctx, "new.>", revision-1)
						if err != nil {
							require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
						}
						return err == nil && resumes(t, b, kv.Resume(position))
					}
					revision := revise(t, b, "new.1", "1")
					position := b.Position(revision)
					require.True(t, isExact(b, revision, position))
					require.NoError(t, c.end(db))
					synctest.Wait()

					disk = disk.Strict()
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

// A new configuration replaces the provisional state, so the next erasure must save it again.
func TestErasureAfterNewConfiguration(t *testing.T) {
	ctx, disk := t.Context(), crashfs.New()
	db, b := openErasing(t, disk, kv.SyncAlways())
	erase := erasures["history"]
	erase(t, b, "a")
	erase(t, b, "b")
	require.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "B", History: 5, Description: "new"})))
	erase(t, b, "c")
	db, err := kv.Open("db", kv.FileSystem(disk.Strict()))
	require.NoError(t, err)
	defer db.Close()
	require.ErrorIs(t, errOf(bucket(t, db, "B").Undo(ctx, "c", 6)), kv.ErrHistoryTrimmed)
}
