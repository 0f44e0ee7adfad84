package tests_test

import (
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A meteredDisk is a simulated disk that measures the calls for segment files.
type meteredDisk struct {
	*crashfs.FS
	syncs, written atomic.Uint64
	syncTime       atomic.Int64
	readTime       atomic.Int64 // in these tests, only compaction reads
	readsFail      atomic.Bool
}

type meteredFile struct {
	vfs.File
	disk *meteredDisk
}

func (d *meteredDisk) Open(name string) (vfs.File, error) { return d.meter(name, d.FS.Open) }

func (d *meteredDisk) Create(name string) (vfs.File, error) { return d.meter(name, d.FS.Create) }

func (d *meteredDisk) OpenWrite(name string) (vfs.File, error) { return d.meter(name, d.FS.OpenWrite) }

func (d *meteredDisk) meter(name string, open func(string) (vfs.File, error)) (vfs.File, error) {
	f, err := open(name)
	if err != nil || !format.IsSegment(filepath.Base(name)) {
		return f, err
	}
	return meteredFile{f, d}, nil
}

func (f meteredFile) Sync() error {
	f.disk.syncs.Add(1)
	time.Sleep(time.Duration(f.disk.syncTime.Load()))
	return f.File.Sync()
}

func (f meteredFile) ReadAt(p []byte, offset int64) (int, error) {
	if f.disk.readsFail.Load() {
		return 0, syscall.EIO
	}
	time.Sleep(time.Duration(f.disk.readTime.Load()))
	return f.File.ReadAt(p, offset)
}

// Allocate keeps preallocation out of the written bytes.
func (f meteredFile) Allocate(from, to int64) error {
	_, err := f.File.WriteAt(make([]byte, to-from), from)
	return err
}

func (f meteredFile) WriteAt(p []byte, offset int64) (int, error) {
	n, err := f.File.WriteAt(p, offset)
	f.disk.written.Add(uint64(n))
	return n, err
}

// onMeteredDisk runs a test in a bubble, with a bucket "b".
func onMeteredDisk(t *testing.T, test func(*testing.T, *meteredDisk, *kv.DB, *kv.Bucket), opts ...kv.OpenOption) {
	synctest.Test(t, func(t *testing.T) {
		disk := &meteredDisk{FS: crashfs.New()}
		db, err := kv.Open("/db", append(opts, kv.FileSystem(disk))...)
		require.NoError(t, err)
		defer db.Close()
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
		require.NoError(t, err)
		test(t, disk, db, b)
	})
}

func putSized(t *testing.T, b *kv.Bucket, key string, size int) {
	_, err := b.Put(t.Context(), key, make([]byte, size))
	assert.NoError(t, err)
}

func TestMetricsAgreeWithTheDisk(t *testing.T) {
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		putSized(t, b, "k", 1)
		before := db.Metrics().Fsyncs
		disk.syncTime.Store(int64(3 * time.Millisecond))
		for range 7 {
			putSized(t, b, "k", 1)
		}
		after := db.Metrics().Fsyncs
		require.Equal(t, 7*3*time.Millisecond, after.Sum-before.Sum)
		for i, bound := range after.Bounds {
			want := before.Counts[i]
			if bound >= 3*time.Millisecond {
				want += 7
			}
			require.Equal(t, want, after.Counts[i], "up to %v", bound)
		}

		disk.syncTime.Store(0)
		for i := range 500 {
			putSized(t, b, fmt.Sprint("k", i%(1+i/10)), 1000)
		}
		synctest.Wait()
		m := db.Metrics()
		require.Positive(t, m.Compactions)
		require.Equal(t, disk.syncs.Load(), m.Fsyncs.Count)
		require.Equal(t, disk.written.Load(), m.BytesWritten)

		disk.SetCapacity(1 << 30)
		free, err := disk.Free("/db")
		require.NoError(t, err)
		require.Equal(t, free, db.Metrics().DiskFree)
	}, kv.SegmentSize(16<<10))
	require.EqualValues(t, -1, kv.New().Metrics().DiskFree)
}

// onlyExplicitCompactions keeps background compaction from competing for the segment that Compact
// seals.
var onlyExplicitCompactions = kv.CompactAt(0.9)

func TestMetricsCountGarbageAndCompactions(t *testing.T) {
	const size = 10_000
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		for round := range uint64(3) {
			for range 4 {
				putSized(t, b, "k", size)
			}
			require.InDelta(t, 3*size, db.Metrics().Buckets["b"].Garbage, size+size/10)
			require.NoError(t, b.Compact(t.Context()))
			synctest.Wait()
			m := db.Metrics()
			require.Equal(t, round+1, m.Compactions)
			require.Zero(t, m.CompactionFailures)
			require.Less(t, m.Buckets["b"].Garbage, int64(size/10))
		}
	}, onlyExplicitCompactions)
}

func TestMetricsCountFailedCompactions(t *testing.T) {
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		putSized(t, b, "k", 1000)
		putSized(t, b, "k", 1000)
		disk.readsFail.Store(true)
		require.ErrorIs(t, b.Compact(t.Context()), syscall.EIO) // seals a segment, which can start a background attempt too
		synctest.Wait()
		before := db.Metrics()
		for range 3 {
			require.ErrorIs(t, b.Compact(t.Context()), syscall.EIO)
			synctest.Wait()
		}
		m := db.Metrics()
		require.EqualValues(t, 3, m.Compactions-before.Compactions)
		require.EqualValues(t, 3, m.CompactionFailures-before.CompactionFailures)
	}, onlyExplicitCompactions)
}

// Only compaction takes time on this disk, so a Put takes as long as it is throttled.
func TestMetricsMeasureThrottling(t *testing.T) {
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		disk.readTime.Store(int64(time.Second))
		began := time.Now()
		for i := range 500 {
			putSized(t, b, fmt.Sprint("k", i%(1+i/10)), 1000)
		}
		require.Positive(t, time.Since(began))
		require.Equal(t, time.Since(began), db.Metrics().Throttled)
	}, kv.SegmentSize(16<<10))
}

func TestMetricsCountGroupedAndSubmittedCommits(t *testing.T) {
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		disk.syncTime.Store(int64(time.Millisecond))
		var writes sync.WaitGroup
		for i := range 20 {
			writes.Go(func() { putSized(t, b, fmt.Sprint("k", i), 1) })
			writes.Add(1)
			b.Submit(t.Context(), kv.CreateOp("once", nil), func(uint64, error) { writes.Done() })
		}
		writes.Wait()
		m := db.Metrics().Buckets["b"]
		require.EqualValues(t, 21, m.Commits)
		require.EqualValues(t, 19, m.ConditionRejections)
	})
}

func TestMetricsWaitForNoCommit(t *testing.T) {
	onMeteredDisk(t, func(t *testing.T, disk *meteredDisk, db *kv.DB, b *kv.Bucket) {
		putSized(t, b, "first", 1)
		disk.syncTime.Store(int64(time.Hour))
		var writer sync.WaitGroup
		writer.Go(func() { putSized(t, b, "second", 1) })
		synctest.Wait()
		began := time.Now()
		m := db.Metrics().Buckets["b"]
		require.Zero(t, time.Since(began))
		require.EqualValues(t, 1, m.Commits)
		require.Equal(t, 1, m.Keys)
		writer.Wait()
	})
}
