package ondemand_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// loads reports whether a run that reads one key loads the whole bucket.
func loads(t *testing.T, disk *crashfs.FS, open func(string, ...kv.OpenOption) (*kv.DB, error)) bool {
	t.Helper()
	db, err := open("db", kv.FileSystem(disk), kv.SegmentSize(4096), kv.LoadOnDemand())
	require.NoError(t, err)
	b, err := db.Bucket(t.Context(), "b")
	require.NoError(t, err)
	requireValue(t, b, 7)
	loaded := db.Metrics().Buckets["b"].Loaded
	require.NoError(t, db.Close())
	return loaded
}

// withDeadline returns a service whose bucket has one key with a TTL of a second. Its segment has
// too little garbage to be compacted when that is trimmed.
func withDeadline(t *testing.T) (*crashfs.FS, *kv.DB, *kv.Bucket) {
	disk := crashfs.New()
	db, b := openBucket(t, disk)
	for i := range 500 {
		if i == 250 {
			_, err := b.Put(t.Context(), "lease", nil, kv.KeyTTL(time.Second))
			require.NoError(t, err)
		}
		_, err := b.PutString(t.Context(), onDemandKey(i), onDemandKey(i))
		require.NoError(t, err)
	}
	return disk, db, b
}

func TestDeadlineThatIsGoneLoadsNothing(t *testing.T) {
	ctx := context.Background()
	ends := map[string]func(*kv.Bucket) error{
		"expired":     func(*kv.Bucket) error { time.Sleep(2 * time.Second); return nil },
		"overwritten": func(b *kv.Bucket) error { _, err := b.Put(ctx, "lease", nil); return err },
		"purged":      func(b *kv.Bucket) error { _, err := b.Purge(ctx, "lease"); return err },
		"erased":      func(b *kv.Bucket) error { _, err := b.Erase(ctx, "lease", 251); return err },
	}
	for name, end := range ends {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, db, b := withDeadline(t)
				require.NoError(t, end(b))
				crashed := disk.Everything()
				require.NoError(t, db.Close())
				require.False(t, loads(t, disk, kv.OpenReadOnly))
				require.False(t, loads(t, disk, kv.Open))

				require.True(t, loads(t, crashed, kv.Open), "nothing is recorded")
				require.False(t, loads(t, crashed, kv.Open), "a run without writes has recorded it")

				db, b = openBucket(t, disk, kv.LoadOnDemand())
				_, err := b.Put(ctx, "later", nil)
				require.NoError(t, err)
				crashed = disk.Everything()
				require.NoError(t, db.Close())
				require.False(t, loads(t, disk, kv.Open), "after a write")
				require.False(t, loads(t, crashed, kv.Open), "after a write and a crash")
			})
		})
	}
}

func TestDeadlineLoadsUntilItIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, db, _ := withDeadline(t)
		require.NoError(t, db.Close())
		require.True(t, loads(t, disk, kv.Open))
		require.True(t, loads(t, disk, kv.Open))
		time.Sleep(2 * time.Second)
		require.True(t, loads(t, disk, kv.Open), "this run expires the key")
		require.False(t, loads(t, disk, kv.Open))

		db, b := openBucket(t, disk, kv.LoadOnDemand())
		_, err := b.Put(t.Context(), "lease", nil, kv.KeyTTL(time.Second))
		require.NoError(t, err)
		crashed := disk.Everything()
		require.NoError(t, db.Close())
		require.True(t, loads(t, disk, kv.Open), "a new deadline")
		require.True(t, loads(t, crashed, kv.Open), "a new deadline, and a crash")
	})
}

// A key that has expired still counts while its tombstone is missing from the files.
func TestDeadlineWithoutTombstoneLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, db, _ := withDeadline(t)
		disk.Before(func(call crashfs.Call) {
			if call.Kind == crashfs.WriteAt && strings.HasSuffix(call.Name, ".seg") {
				disk.Fail(call.N, syscall.EMFILE)
			}
		})
		time.Sleep(1500 * time.Millisecond)
		disk.Before(nil)
		require.NoError(t, db.Close())
		require.True(t, loads(t, disk, kv.Open))
		require.False(t, loads(t, disk, kv.Open))
	})
}

// A repair that lacks a tombstone brings the deadline back.
func TestRepairRevivesADeadline(t *testing.T) {
	ctx, dir, repaired := t.Context(), t.TempDir(), t.TempDir()
	run := func(dir string, ops ...kv.Op) (loaded bool) {
		db, err := kv.Open(dir, kv.SegmentSize(64<<10), kv.LoadOnDemand())
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
		require.NoError(t, err)
		_, err = b.Apply(ctx, ops...)
		require.NoError(t, err)
		loaded = db.Metrics().Buckets["b"].Loaded
		require.NoError(t, db.Close())
		return loaded
	}
	ops := []kv.Op{kv.PutOp("lease", nil, kv.KeyTTL(time.Hour))}
	for i := range 300 {
		ops = append(ops, kv.PutOp(onDemandKey(i), nil))
	}
	overwrite := kv.PutOp(onDemandKey(1), nil)
	run(dir, ops...)
	run(dir, kv.PutOp("lease", nil))
	require.False(t, run(dir, kv.PutOp("new", nil)))

	segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
	require.NoError(t, err)
	require.NoError(t, os.Remove(segments[len(segments)-2]))
	_, err = kv.Repair(ctx, dir, repaired, nil)
	require.NoError(t, err)

	db, err := kv.Open(repaired, kv.SegmentSize(64<<10), kv.LoadOnDemand())
	require.NoError(t, err)
	b, err := db.Bucket(ctx, "b")
	require.NoError(t, err)
	require.True(t, db.Metrics().Buckets["b"].Loaded)
	_, err = b.Apply(ctx, overwrite)
	require.NoError(t, err)
	var archive bytes.Buffer // it has the files as a crash would leave them
	require.NoError(t, db.Backup(ctx, &archive))
	require.NoError(t, db.Close())
	require.True(t, run(repaired, overwrite), "also when the log has tombstones again")
	restored := t.TempDir()
	require.NoError(t, kv.Restore(ctx, &archive, restored))
	require.True(t, run(restored, overwrite), "also without Close")
}

// A compaction that ends during Close must not record what only unsynced appends make true.
func TestPowerCutInCloseKeepsADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, db, _ := withDeadline(t)
		require.NoError(t, db.Close())
		db, b := openBucket(t, disk, kv.SyncNever())
		_, err := b.Put(t.Context(), onDemandKey(0), nil)
		require.NoError(t, err)

		var compacting atomic.Bool
		var images []*crashfs.FS
		release := make(chan struct{})
		disk.Before(func(call crashfs.Call) {
			switch {
			case !strings.HasSuffix(call.Name, "00000001.seg"):
			case call.Kind == crashfs.ReadAt && compacting.CompareAndSwap(false, true):
				<-release
			case call.Kind == crashfs.Remove:
				images = append(images, disk.Strict())
			}
		})
		var all sync.WaitGroup
		all.Go(func() { _ = b.Compact(t.Context()) }) // Close interrupts it
		synctest.Wait()
		require.True(t, compacting.Load())
		_, err = b.Put(t.Context(), "lease", nil)
		require.NoError(t, err)
		all.Go(func() { assert.NoError(t, db.Close()) })
		synctest.Wait()
		close(release)
		all.Wait()

		require.Len(t, images, 1)
		db, b = openBucket(t, images[0], kv.LoadOnDemand())
		defer db.Close()
		lease, err := b.Get(t.Context(), "lease")
		require.NoError(t, err)
		require.NotZero(t, lease.Expires, "the overwrite is lost")
		require.True(t, db.Metrics().Buckets["b"].Loaded)
	})
}

// Two directories get the same short runs, with deadlines that come and go. The one with the option
// answers like the other, also about the past.
func TestDeadlinesOnDemandLikeFullLoad(t *testing.T) {
	configs := []kv.Config{
		{Bucket: "b"},
		{Bucket: "b", History: 3},
		{Bucket: "b", History: 3, DeleteMarkerTTL: time.Minute},
		{Bucket: "b", History: 2, LimitMarkerTTL: time.Minute},
	}
	for seed := range testsize.Scale(1, len(configs), 200) {
		synctest.Test(t, func(t *testing.T) { compareWithFullLoad(t, uint64(seed), configs[seed%len(configs)]) })
	}
}

func compareWithFullLoad(t *testing.T, seed uint64, cfg kv.Config) {
	const keys, busyKeys, runs = 300, 6, 120
	ctx, rng := t.Context(), rand.New(rand.NewPCG(seed, 4))
	disks := [2]*crashfs.FS{crashfs.New(), crashfs.New()}
	options := [2][]kv.OpenOption{nil, {kv.LoadOnDemand()}}
	// both returns whether the run with the option has loaded the bucket.
	both := func(work func(*kv.Bucket) string) (loaded bool) {
		var results [2]string
		for i, disk := range disks {
			db, err := kv.Open("db", append(options[i], kv.FileSystem(disk), kv.SegmentSize(64<<10))...)
			require.NoError(t, err)
			b, err := db.CreateBucket(ctx, cfg)
			require.NoError(t, err)
			results[i] = work(b)
			loaded = db.Metrics().Buckets["b"].Loaded
			require.NoError(t, db.Close())
		}
		require.Equal(t, results[0], results[1], "seed %d", seed)
		return loaded
	}
	both(func(b *kv.Bucket) string {
		for i := range keys {
			_, err := b.PutString(ctx, onDemandKey(i), "first")
			require.NoError(t, err)
		}
		return ""
	})

	hadDeadline, spared := false, 0
	for run := range uint64(runs) {
		time.Sleep(time.Duration(rng.IntN(90)) * time.Second)
		i, kind, revision := rng.IntN(busyKeys), rng.IntN(1000), keys+rng.Uint64N(run+1)
		key, value := onDemandKey(i), fmt.Append(nil, run)
		op := []kv.Op{kv.PutOp(key, value), kv.CreateOp(key, value), kv.DeleteOp(key), kv.RevertOp(key, revision)}[kind%4]
		if kind < 120 {
			op = kv.PutOp(key, value, kv.KeyTTL(time.Minute))
			hadDeadline = true
		}
		loaded := both(func(b *kv.Bucket) string {
			result := observe(t, b, kind, i, revision)
			switch kind % 7 {
			case 0:
				e, err := b.GetAt(ctx, key, revision)
				return fmt.Sprint(result, e.Revision, err)
			case 1:
				newest, _ := b.Newest(ctx, key) // Undo reports the error
				undone, err := b.Undo(ctx, key, newest.Revision)
				return fmt.Sprint(result, undone, err)
			}
			written, err := b.Write(ctx, op)
			return fmt.Sprint(result, written, err, observe(t, b, kind+1, i, revision))
		})
		if hadDeadline && !loaded {
			spared++
		}
	}
	require.Greater(t, spared, runs/10, "seed %d", seed)
	both(func(b *kv.Bucket) string {
		var export strings.Builder
		require.NoError(t, b.Export(ctx, &export))
		return export.String()
	})
}
