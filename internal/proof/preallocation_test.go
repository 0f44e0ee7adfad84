package proof

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The files of the other crash tests are not mapped, and too small for whole steps of preallocation.

// An allocatingDisk is a disk whose files claim to be mapped, and can fail to be extended.
type allocatingDisk struct {
	*crashfs.FS
	failWrite, failAllocation atomic.Bool // the next one stops halfway
}

func (d *allocatingDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	if err != nil {
		return nil, err
	}
	return &allocatedFile{File: f, disk: d}, nil
}

type allocatedFile struct {
	vfs.File
	disk   *allocatingDisk
	mapped bool
}

func (f *allocatedFile) Map(int64, bool) error {
	f.mapped = true
	return nil
}

func (f *allocatedFile) Detach() error { return errors.ErrUnsupported }

func (f *allocatedFile) WriteAt(p []byte, offset int64) (int, error) {
	return f.write(p, offset, f.mapped && f.disk.failWrite.Swap(false))
}

func (f *allocatedFile) Allocate(from, to int64) error {
	_, err := f.write(make([]byte, to-from), from, f.disk.failAllocation.Swap(false))
	return err
}

func (f *allocatedFile) write(p []byte, offset int64, fail bool) (int, error) {
	if !fail {
		return f.File.WriteAt(p, offset)
	}
	n, _ := f.File.WriteAt(p[:len(p)/2], offset)
	return n, syscall.EIO
}

// An allocationTest writes a new key with each Put.
type allocationTest struct {
	*testing.T
	disk   *allocatingDisk
	db     *kv.DB
	bucket *kv.Bucket
	values [][]byte // that were acknowledged; the key is the index
}

func newAllocationTest(t *testing.T) *allocationTest {
	disk := &allocatingDisk{FS: crashfs.New()}
	db, err := kv.Open("db", withKey(kv.FileSystem(disk), kv.SyncNever())...)
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() }) // if the test fails
	bucket, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	return &allocationTest{T: t, disk: disk, db: db, bucket: bucket}
}

func (a *allocationTest) put(size int) error {
	value := bytes.Repeat([]byte{byte('a' + len(a.values)%26)}, size)
	_, err := a.bucket.Put(a.Context(), strconv.Itoa(len(a.values)), value)
	if err == nil {
		a.values = append(a.values, value)
	}
	return err
}

// requireValues checks that an image of the disk has all acknowledged values.
func (a *allocationTest) requireValues(image *crashfs.FS) {
	db, err := kv.Open("db", withKey(kv.FileSystem(image))...)
	require.NoError(a, err)
	defer func() { require.NoError(a, db.Close()) }()
	bucket, err := db.Bucket(a.Context(), "b")
	require.NoError(a, err)
	for i, want := range a.values {
		entry, err := bucket.Get(a.Context(), strconv.Itoa(i))
		require.NoError(a, err)
		require.True(a, bytes.Equal(want, entry.Value), "value %d", i)
	}
}

// Appends, rollbacks, rotations and crashes all meet files whose preallocation has succeeded or failed.
func TestRandomPreallocation(t *testing.T) {
	const steps, relativeCost = 80, 50
	minRuns := testsize.Scale(1, 4, 4)
	for run := range max(minRuns, *runs/relativeCost) {
		seed := *seed + uint64(run)
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := newAllocationTest(t)
				rng := rand.New(rand.NewPCG(seed, 0))
				for range steps {
					a.randomStep(rng)
				}
				a.requireValues(a.disk.Everything())
				require.NoError(t, a.db.Sync(t.Context()))
				a.requireValues(a.disk.Mix(rng))
				require.NoError(t, a.db.Close())
				a.requireValues(a.disk.Strict())
			})
		})
	}
}

func (a *allocationTest) randomStep(rng *rand.Rand) {
	const maxSize = 200 << 10
	switch rng.IntN(20) {
	case 0:
		a.disk.failAllocation.Store(true)
	case 1, 2:
		a.disk.failWrite.Store(true)
		if err := a.put(1); err != nil { // background work can get the fault instead
			require.ErrorIs(a, err, syscall.EIO)
		}
		a.disk.failWrite.Store(false)
	case 3: // garbage makes Compact seal the active segment
		_, err := a.bucket.Put(a.Context(), "overwritten", nil)
		require.NoError(a, err)
		require.NoError(a, a.bucket.Compact(a.Context()))
	default:
		require.NoError(a, a.put(rng.IntN(maxSize)))
	}
	synctest.Wait()
}
