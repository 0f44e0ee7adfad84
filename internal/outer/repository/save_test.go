package repository

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestAnIdleDatabaseGetsAPointPerHeartbeat(t *testing.T) {
	for every, want := range map[time.Duration]time.Duration{
		0:                      time.Minute,
		100 * time.Millisecond: 6 * time.Second,
		10 * time.Second:       time.Minute,
	} {
		inProcess(t, func(f *fixture) {
			f.opts.Every = every
			f.restartWriter()
			first := f.save()
			latest := first
			for time.Since(first.Time) < want {
				require.Equal(f, first.Time, latest.Time, every)
				time.Sleep(max(0, every-time.Second))
				latest = f.save()
			}
			assert.Equal(f, want, latest.Time.Sub(first.Time), every)
		})
	}
}

func TestAPointFollowsAClockThatIsSetBackByATick(t *testing.T) {
	for step, want := range map[time.Duration]time.Duration{0: 1, 1 - time.Microsecond: 1, -time.Microsecond: -time.Microsecond} {
		inProcess(t, func(f *fixture) {
			first := f.saveChain("1")
			f.w.wallClock = func() time.Time { return first.Add(step) }
			assert.Equal(f, want, f.saveChain("2").Sub(first))
		})
	}
}

func TestAnIncrementSyncsTwiceAndListsNothing(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		time.Sleep(auditInterval)
		f.save()
		for kind, want := range map[crashfs.Kind]int{crashfs.Sync: 1, crashfs.SyncDir: 1, crashfs.List: 0} {
			f.put("shop", "tea", "2")
			assert.Equal(f, want, tallyCalls(f.target, kind, "", func() { f.save() }), kind)
		}
	})
}

// A syncRecorder discards its data, and records its length at each sync.
type syncRecorder struct {
	vfs.File
	size   int64
	synced []int64
}

func (r *syncRecorder) WriteAt(p []byte, at int64) (int, error) {
	r.size = at + int64(len(p))
	return len(p), nil
}

func (r *syncRecorder) Sync() error {
	r.synced = append(r.synced, r.size)
	return nil
}

func TestALargePointIsSyncedInChunks(t *testing.T) {
	file := new(syncRecorder)
	out := &output{source: &source{attempt: &attempt{Writer: new(Writer), ctx: t.Context()}}, file: file}
	data := make([]byte, copyChunk)
	for range 2*syncChunk/copyChunk + 1 {
		require.NoError(t, out.flush(data))
	}
	assert.Equal(t, []int64{syncChunk, 2 * syncChunk}, file.synced)
}

func TestTheProgressOfASaveCountsEachByteTwice(t *testing.T) {
	inProcess(t, func(f *fixture) {
		var dones, totals []int64
		f.w.Progress = func(done, total int64) {
			dones = append(dones, done)
			totals = append(totals, total)
		}
		f.put("orders", "a", "x")
		f.saveChain("1")
		want := 2 * f.lastFullCopy().dataSize()
		require.Equal(f, []int64{want}, slices.Compact(totals))
		assert.IsIncreasing(f, dones)
		assert.Equal(f, want, dones[len(dones)-1])
	})
}

func TestOnlyAnIncrementNamesDeletedBuckets(t *testing.T) {
	inProcess(t, func(f *fixture) {
		var names []string
		for i := range 16 {
			names = append(names, fmt.Sprintf("customer%x", i))
			f.put(names[i], "k", "v")
		}
		f.saveChain("1")
		for _, name := range names[1:] {
			require.NoError(f, f.db.DeleteBucket(f.Context(), name))
		}
		increment, err := f.chains()[0].read(entry{id: id{2, f.save().Time.UnixNano()}})
		require.NoError(f, err)
		assert.Equal(f, names[1:], increment.deleted)

		require.NoError(f, f.db.DeleteBucket(f.Context(), names[0]))
		f.saveChain("2")
		data, err := f.target.ReadFile(f.lastFullCopy().path)
		require.NoError(f, err)
		assert.NotContains(f, string(data), names[0])
	})
}

// saveUnsynced leaves a point whose name is visible, but not durable.
func (f *fixture) saveUnsynced() {
	onCall(f.target, crashfs.Rename, tempName, func(crashfs.Call) { rejectCalls(f.target, crashfs.OpenDir, "", syscall.EIO) })
	_, err := f.trySave()
	require.ErrorIs(f, err, syscall.EIO)
	f.target.Before(nil)
}

func TestAnIncrementAppearsAfterItsParentIsDurable(t *testing.T) {
	for _, restart := range []bool{false, true} {
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			f.put("shop", "tea", "2")
			f.saveUnsynced()
			if restart {
				f.restartWriter()
			}
			var durable []string
			onCall(f.target, crashfs.Rename, tempName, func(crashfs.Call) { durable = filesOf(f.target.Strict(), pointSuffix) })
			f.save()
			assert.Len(f, durable, 2)
		})
	}
}

func TestANewChainNamesOnlyADurableOne(t *testing.T) {
	for _, c := range []struct{ restart, syncFails, isNamed bool }{
		{}, // after its own failed sync, a Writer trusts no second one
		{restart: true, isNamed: true},
		{restart: true, syncFails: true},
	} {
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			f.put("shop", "tea", "2")
			f.saveUnsynced()
			if c.restart {
				f.restartWriter()
				require.NoError(f, f.w.prepare(f.Context()))
			}
			if c.syncFails {
				rejectCalls(f.target, crashfs.SyncDir, f.chains()[0].dir, syscall.EIO)
			}
			f.saveChain("3")
			f.useTarget(f.target.Strict())
			assert.Equal(f, c.isNamed, f.lastFullCopy().previous != 0, "%+v", c)
			assert.Empty(f, f.report().Damage, "%+v", c)
		})
	}
}

func TestRecreatingTheOnlyBucketOfAKnownSessionHoldsNothing(t *testing.T) {
	for name, meet := range map[string]func(*fixture){
		"known from an idle attempt": func(f *fixture) { require.Zero(f, f.save().Bytes) },
		"known from an unsynced point": func(f *fixture) {
			f.put("shop", "tea", "2")
			f.saveUnsynced()
		},
	} {
		inProcess(t, func(f *fixture) {
			f.saveChain("1")
			f.alterSnapshots(func(s *disk.Snapshot) { s.Session = "restarted" })
			meet(f)
			require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
			f.put("shop", "tea", "recreated")
			assert.NoError(f, f.save().Warning, name)
		})
	}
}

func TestAnInconsistentPointEndsItsChain(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.put("orders", "a", "x")
		undo := f.alterBucket("orders", func(b *disk.BucketFiles) { b.Parts[0].To = 0 })
		_, err := f.trySave()
		require.ErrorIs(f, err, kv.ErrCorrupt)
		undo()
		f.save()
		assert.Equal(f, "x", f.value(newest, "orders", "a"))
	})
}

func TestAFailedPointIsNotRetriedUnlessPruningFreesSpace(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.target.SetCapacity(0)
		attempts := tallyCalls(f.target, crashfs.Create, tempName, func() {
			_, err := f.trySave()
			assert.ErrorIs(f, err, syscall.ENOSPC)
		})
		assert.Equal(f, 1, attempts)
	})
}

func TestACancelledFullCopyStartsNoFurtherWork(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.put("a", "k", "changed")
		f.save()
		time.Sleep(f.opts.Keep)
		ctx, cancel := context.WithCancel(f.Context())
		defer cancel()
		f.w.CatchUp = func(ctx context.Context) (map[string]error, error) {
			assert.NoError(f, ctx.Err(), "an increment has begun")
			return nil, nil
		}
		onCall(f.target, crashfs.Create, tempName, func(crashfs.Call) {
			cancel()
			onCall(f.target, crashfs.List, "", func(crashfs.Call) { f.Error("pruning has begun") })
		})
		_, err := f.w.Save(ctx)
		assert.ErrorIs(f, err, context.Canceled)
	})
}

// The point of a replaced database takes two snapshots.
func TestNoSnapshotIsPinnedWhileAPointIsSynced(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		f.boot(crashfs.New())
		pinned := 0
		f.alterSnapshots(func(s *disk.Snapshot) {
			pinned++
			release := s.Release
			s.Release = func() {
				pinned--
				release()
			}
		})
		onCall(f.target, crashfs.Sync, tempName, func(crashfs.Call) { assert.Zero(f, pinned) })
		assert.ErrorIs(f, f.save().Warning, ErrReplaced)
	})
}
