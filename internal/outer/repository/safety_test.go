package repository

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var newest time.Time

// inBothPlaces runs a test with the Writer in the process of the database, and outside of it.
func inBothPlaces(t *testing.T, test func(f *fixture)) {
	for name, live := range map[string]bool{"in the process": false, "from outside": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(newFixture(t, live)) })
		})
	}
}

// inProcess runs a test for which the place of the Writer makes no difference.
func inProcess(t *testing.T, test func(f *fixture)) {
	synctest.Test(t, func(t *testing.T) { test(newFixture(t, false)) })
}

func TestOldPointsAndErasedValuesGo(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("shop", "card", "top secret")
		first := f.save()
		shop, err := f.db.Bucket(f.Context(), "shop")
		require.NoError(f, err)
		_, err = shop.Erase(f.Context(), "card", 1)
		require.NoError(f, err)
		require.NoError(f, shop.Compact(f.Context()))
		f.save()
		note := filepath.Join(f.chains()[0].dir, "000000000001-notes.point")
		require.NoError(f, f.target.WriteFile(note, []byte("of somebody else")))

		for range 2*60 + 2 {
			time.Sleep(time.Minute - time.Second)
			assert.NoError(f, f.save().Warning)
			if time.Since(first.Time) == f.opts.Keep+time.Second {
				assert.Equal(f, "top secret", f.value(first.Time, "shop", "card"))
			}
		}
		for _, name := range filesOf(f.target) {
			data, err := f.target.ReadFile(name)
			require.NoError(f, err)
			assert.NotContains(f, string(data), "top secret")
		}
		assert.Len(f, filesOf(f.target, "notes"), 1)
		assert.Empty(f, f.report().Damage)
	})
}

func TestPointsOfAReplacedDatabaseStay(t *testing.T) {
	for name, replace := range map[string]func(f *fixture, older *crashfs.FS){
		"an empty disk": func(f *fixture, _ *crashfs.FS) { f.boot(crashfs.New()) },
		"an empty disk whose buckets are created again": func(f *fixture, _ *crashfs.FS) {
			f.boot(crashfs.New())
			for range 5 {
				f.put("shop", "tea", "default")
			}
		},
		"another database": func(f *fixture, _ *crashfs.FS) {
			f.boot(crashfs.New())
			f.put("other", "k", "v")
		},
		"an older copy": func(f *fixture, older *crashfs.FS) { f.boot(older) },
		"no buckets":    func(f *fixture, _ *crashfs.FS) { require.NoError(f, f.db.DeleteBucket(f.Context(), "shop")) },
	} {
		t.Run(name, func(t *testing.T) {
			inBothPlaces(t, func(f *fixture) {
				f.put("shop", "tea", "old")
				older := f.disk.Strict()
				f.put("shop", "tea", "good")
				good := f.save()
				time.Sleep(3 * f.opts.Keep)
				replace(f, older)
				assert.ErrorIs(f, f.save().Warning, ErrReplaced)
				f.outlive("shop")
				f.restartWriter()
				f.outlive("shop")

				assert.Equal(f, "good", f.value(good.Time, "shop", "tea"))
				spans := f.report().Spans
				require.Len(f, spans, 2)
				assert.Equal(f, []string{f.chains()[0].dir}, spans[0].Held)
				assert.Empty(f, spans[1].Held)
				assert.LessOrEqual(f, len(f.chains()), 4, "the later points expire")
			})
		})
	}
}

func TestOrdinaryChangesHoldNothing(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("shop", "tea", "1")
		f.save()
		require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
		f.put("shop", "tea", "recreated")
		f.put("jobs", "k", "v")
		assert.NoError(f, f.save().Warning)
		f.boot(f.disk.Strict())
		require.NoError(f, f.db.DeleteBucket(f.Context(), "jobs"))
		assert.NoError(f, f.save().Warning)
	})
}

func TestAWrongClockRemovesNothing(t *testing.T) {
	const year = 365 * 24 * time.Hour
	inProcess(t, func(f *fixture) {
		f.put("shop", "tea", "first")
		f.save()
		time.Sleep(f.opts.Keep)
		f.put("shop", "tea", "good")
		good := f.save()
		f.w.intact = false // begins a chain, so that pruning has a candidate
		f.save()
		for i, offset := range []time.Duration{10 * year, -20 * year, 0} {
			f.opts.wallClock = func() time.Time { return time.Now().Add(offset) }
			f.w.wallClock = f.opts.wallClock
			for range 20 {
				f.put("shop", "tea", fmt.Sprint(i))
				f.save()
				f.restartWriter()
			}
			assert.Equal(f, fmt.Sprint(i), f.value(newest, "shop", "tea"))
		}
		assert.Equal(f, "good", f.value(good.Time, "shop", "tea"))
		assert.Equal(f, "2", f.value(time.Now(), "shop", "tea"))
		assert.Len(f, f.report().Spans, 2)
	})
}

func flipIn(text string) func([]byte) {
	return func(data []byte) {
		if i := bytes.Index(data, []byte(text)); i >= 0 {
			data[i] ^= 1
		}
	}
}

func TestACorruptBucketKeepsItsLastGoodState(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("bad", "k", "good")
		f.put("shop", "tea", "1")
		good := f.save()
		f.put("bad", "k", "rotten")
		f.put("bad", "later", "write")
		edit(f, f.disk, filesOf(f.disk, "-bad/", ".seg")[0], flipIn("rotten"))
		f.put("shop", "tea", "2")
		saved, err := f.trySave()
		assert.ErrorIs(f, err, ErrPartial)
		assert.ErrorIs(f, err, kv.ErrCorrupt)
		assert.ErrorContains(f, err, "bucket bad has its state of")
		assert.Equal(f, "2", f.value(saved.Time, "shop", "tea"))
		assert.Len(f, filesOf(f.target, partialSuffix), 1)

		f.outlive("shop")
		assert.Greater(f, f.chains()[0].number, uint64(1))
		assert.Equal(f, "good", f.value(newest, "bad", "k"))
		assert.Equal(f, "7", f.value(newest, "shop", "clock"))
		report := f.report()
		assert.Empty(f, report.Damage)
		require.Len(f, report.Stale, 1)
		assert.True(f, good.Time.Equal(report.Stale[0].Time))

		require.NoError(f, f.db.DeleteBucket(f.Context(), "bad"))
		f.save()
		assert.Empty(f, f.report().Stale)
	})
}

func TestCorruptionOfSavedBytesDoesNotEndTheBackupOfTheBucket(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("shop", "tea", "precious")
		for i := range 10 {
			f.put("shop", fmt.Sprint(i), strings.Repeat("x", 1000))
		}
		f.save()
		edit(f, f.disk, filesOf(f.disk, ".seg")[0], flipIn("precious"))
		f.outlive("shop")
		f.save()
		assert.Greater(f, f.chains()[0].number, uint64(1))
		assert.Equal(f, "precious", f.value(newest, "shop", "tea"))
		assert.Equal(f, "7", f.value(newest, "shop", "clock"))
	})
}

func TestAZeroedFrameOfAStoppedDatabaseIsNotItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true)
		f.put("shop", "tea", "1")
		f.save()
		end := f.w.state.size()
		f.put("shop", "tea", "2")
		f.put("shop", "tea", "3")
		crashed := f.disk.Strict()
		edit(f, crashed, filesOf(crashed, ".seg")[0], func(data []byte) { clear(data[end:][:16]) })
		f.mounted.FS = crashed
		_, err := f.trySave()
		assert.ErrorIs(f, err, ErrPartial)
	})
}

func TestLongChainsEnd(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "tea", "1")
		f.save()
		f.w.state.points = minChainPoints
		f.save()
		require.Len(f, f.chains(), 1)
		f.w.state.points++
		f.save()
		require.Len(f, f.chains(), 2)

		for range minChainBytes>>20 + 1 {
			f.put("shop", "tea", strings.Repeat("x", 1<<20))
			f.save()
		}
		assert.Len(f, f.chains(), 3)
	})
}

func TestAnUnreadableManifestIsNoDeletion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true)
		f.put("Orders", "k", "good")
		f.put("shop", "tea", "1")
		f.save()
		f.put("fresh", "k", "never saved")
		for _, name := range append(filesOf(f.disk, "orders/MANIFEST"), filesOf(f.disk, "fresh/MANIFEST")...) {
			edit(f, f.disk, name, flipIn("segments"))
		}
		f.outlive("shop")
		_, err := f.trySave()
		assert.ErrorContains(f, err, "bucket Orders has its state of")
		assert.ErrorContains(f, err, "fresh is missing")
		assert.Equal(f, "good", f.value(newest, "Orders", "k"))
	})
}

func TestABucketThatOnlyAnOldChainHasKeepsThatChain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("bad", "k", "good")
		good := f.save()
		f.put("bad", "k", "rotten")
		f.put("shop", "tea", "1")
		f.save()
		edit(f, f.disk, filesOf(f.disk, "-bad/", ".seg")[0], flipIn("rotten"))
		edit(f, f.target, filesOf(f.target, pointSuffix)[1], flipIn("rotten"))
		f.outlive("shop")
		assert.Equal(f, "good", f.value(good.Time, "bad", "k"))
		assert.Equal(f, "7", f.value(newest, "shop", "clock"))
	})
}

func TestACorruptFullCopyDoesNotReplaceAnIntactOne(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "tea", "precious")
		good := f.save()
		f.w.intact = false
		f.save()
		edit(f, f.target, filesOf(f.target, pointSuffix)[1], flipIn("precious"))
		time.Sleep(f.opts.Keep)
		assert.ErrorIs(f, f.save().Warning, kv.ErrCorrupt)
		assert.Equal(f, "precious", f.value(good.Time, "shop", "tea"))
		f.save()
		assert.Equal(f, "precious", f.value(newest, "shop", "tea"))
	})
}

func TestALostFileBeginsANewChain(t *testing.T) {
	for lost := range 3 {
		for _, restart := range []bool{false, true} {
			inProcess(t, func(f *fixture) {
				for i := range 3 {
					f.put("shop", fmt.Sprint(i), "v")
					f.save()
				}
				require.NoError(f, f.target.Remove(filesOf(f.target, pointSuffix)[lost]))
				if restart {
					f.restartWriter()
				}
				time.Sleep(auditInterval)
				f.save()
				assert.Equal(f, "v", f.value(newest, "shop", "2"), "file %d", lost)
			})
		}
	}
}

func TestAFullTarget(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "large", strings.Repeat("x", 100_000))
		f.save()
		f.put("shop", "tea", "1")
		f.save()

		// There is no space for another full copy, so the chain continues.
		f.target.SetCapacity(usedBytes(f.target) + 50_000)
		time.Sleep(f.opts.Keep)
		f.put("shop", "tea", "2")
		assert.ErrorIs(f, f.save().Warning, syscall.ENOSPC)
		assert.Equal(f, "2", f.value(newest, "shop", "tea"))
		assert.NoError(f, f.save().Warning, "the full copy is not retried at once")
		assert.Empty(f, filesOf(f.target, tempName))

		f.target.SetCapacity(-1)
		time.Sleep(f.w.retryPause())
		f.save()
		require.Len(f, f.chains(), 2)

		// Pruning needs no space, and the attempt that it has made room for succeeds.
		f.target.SetCapacity(usedBytes(f.target))
		f.put("shop", "tea", "3")
		_, err := f.trySave()
		assert.ErrorIs(f, err, syscall.ENOSPC)
		time.Sleep(f.opts.Keep)
		f.save()
		assert.Equal(f, "3", f.value(newest, "shop", "tea"))
	})
}

func TestATargetThatHangsPinsNothing(t *testing.T) {
	inBothPlaces(t, func(f *fixture) {
		f.put("shop", "large", strings.Repeat("x", 3*copyChunk))
		unblock := make(chan struct{})
		f.target.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.WriteAt {
				<-unblock
			}
		})
		ctx, stop := context.WithCancel(f.Context())
		errs := make(chan error, 100)
		var running sync.WaitGroup
		running.Go(func() { f.w.Run(ctx, func(_ Saved, err error) { errs <- err }) })
		synctest.Wait()

		pinned := filesOf(f.disk, ".seg")[0]
		f.put("shop", "large", "small")
		shop, err := f.db.Bucket(ctx, "shop")
		require.NoError(f, err)
		require.NoError(f, shop.Compact(ctx))
		assert.Contains(f, strings.Join(f.disk.Unclosed(), " "), pinned)
		assert.ErrorIs(f, <-errs, errStalled)
		synctest.Wait()
		assert.NotContains(f, strings.Join(f.disk.Unclosed(), " "), pinned)
		assert.Empty(f, filesOf(f.disk, filepath.ToSlash(pinned)))
		assert.ErrorIs(f, <-errs, errStalled)

		close(unblock)
		assert.NoError(f, <-errs)
		stop()
		running.Wait()
		assert.Equal(f, "small", f.value(newest, "shop", "large"))
	})
}

func TestASlowTargetIsNoFailure(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "large", strings.Repeat("x", 3*copyChunk))
		f.target.Before(func(c crashfs.Call) {
			if c.Kind == crashfs.WriteAt {
				time.Sleep(stallLimit - time.Second)
			}
		})
		assert.Greater(f, time.Since(f.save().Time), 2*stallLimit)
	})
}

func TestAMissingDatabaseIsNoEmptyOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, true)
		f.put("shop", "tea", "1")
		f.save()
		unmounted := crashfs.New()
		require.NoError(f, unmounted.MakeDir(dbDir))
		f.mounted.FS = unmounted
		_, err := f.trySave()
		assert.ErrorIs(f, err, kv.ErrNoDatabase)
		f.mounted.FS = f.disk
		assert.NoError(f, f.save().Warning)
		assert.Len(f, filesOf(f.target, pointSuffix), 1)
	})
}

// TestPowerCutAtEveryCall covers an increment, a new chain and the pruning of an old one.
func TestPowerCutAtEveryCall(t *testing.T) {
	inProcess(t, func(f *fixture) {
		rng := rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex
		var images []*crashfs.FS
		f.put("shop", "tea", "0")
		f.save()
		f.target.Before(func(c crashfs.Call) {
			if c.Kind.Changes() {
				mu.Lock()
				defer mu.Unlock()
				images = append(images, f.target.Strict(), f.target.Everything(), f.target.Mix(rng), f.target.Mix(rng))
			}
		})
		for i := 1; i <= 7; i++ {
			f.put("shop", "tea", fmt.Sprint(i))
			time.Sleep(f.opts.Keep / 3)
			f.save()
			after := *f
			for _, after.target = range images {
				require.Empty(f, after.report().Damage)
				require.Contains(f, []string{fmt.Sprint(i - 1), fmt.Sprint(i)}, after.value(newest, "shop", "tea"))
			}
			images = nil
			after.target = f.target.Strict()
			require.Equal(f, fmt.Sprint(i), after.value(newest, "shop", "tea"))
		}
		assert.Greater(f, f.chains()[0].number, uint64(1))
	})
}

func TestARepositoryThatIsGoneIsNotCreatedAgain(t *testing.T) {
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	repo := filepath.Join(t.TempDir(), "repo")
	w, err := OpenWriter(db, repo, Options{Keep: time.Hour})
	require.NoError(t, err)
	defer w.Close()
	_, err = w.Save(t.Context())
	require.NoError(t, err)

	require.NoError(t, w.lock.Close()) // Windows cannot move a directory with open files
	require.NoError(t, os.Rename(repo, repo+".away"))
	_, err = w.Save(t.Context())
	assert.ErrorIs(t, err, fs.ErrNotExist)
	require.NoError(t, os.Mkdir(repo, 0o700))
	_, err = w.Save(t.Context())
	assert.ErrorIs(t, err, ErrNoRepository)
	assert.False(t, Is(repo))

	require.NoError(t, os.Remove(repo))
	require.NoError(t, os.Rename(repo+".away", repo))
	_, err = w.Save(t.Context())
	assert.NoError(t, err)
	_, err = OpenWriter(db, repo, Options{Keep: time.Hour})
	assert.ErrorIs(t, err, kv.ErrLocked)
}

// Closing a backup cancels its attempt, which may be pruning.
func TestCancelledPruningIsNoWarning(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.outlive("shop")
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		oldest := filesOf(f.target, repoDir)
		f.target.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.Remove && slices.Contains(oldest, call.Name) {
				cancel()
			}
		})
		for range 4 {
			time.Sleep(f.opts.Keep / 2)
			saved, err := f.w.Save(ctx)
			require.NoError(f, err)
			require.NoError(f, saved.Warning)
			if ctx.Err() != nil {
				return
			}
		}
		f.Fatal("nothing was pruned")
	})
}
