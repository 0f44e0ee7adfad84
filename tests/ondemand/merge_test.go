package ondemand_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// These tests have larger segments than the others, so that a short write decodes no index.
const (
	toolSegmentSize = 1 << 20
	toolKeys        = 600
)

// A tool is a program that runs again and again on one directory.
type tool struct {
	disk *crashfs.FS
	opts []kv.OpenOption
	kept map[string]uint64 // the only revision of each key that the files may have

	compression bool
}

// newTool returns a tool whose bucket has values of a size. One key is erased, so only a tombstone
// in a small segment keeps it from returning.
func newTool(t *testing.T, valueSize int, opts ...kv.OpenOption) *tool {
	x := &tool{disk: crashfs.New(), opts: opts, kept: map[string]uint64{}}
	require.NoError(t, x.run(func(b *kv.Bucket) error {
		for i := range toolKeys {
			if err := x.put(b, onDemandKey(i), valueSize); err != nil {
				return err
			}
		}
		return nil
	}))
	require.NoError(t, x.run(func(b *kv.Bucket) error { return x.erase(b, onDemandKey(0)) }))
	return x
}

// on returns the tool with another disk.
func (x *tool) on(disk *crashfs.FS) *tool {
	return &tool{disk, x.opts, maps.Clone(x.kept), x.compression}
}

func (x *tool) open() (*kv.DB, *kv.Bucket, error) {
	opts := append([]kv.OpenOption{kv.FileSystem(x.disk), kv.SegmentSize(toolSegmentSize), kv.LoadOnDemand()}, x.opts...)
	db, err := kv.Open("db", opts...)
	if err != nil {
		return nil, nil, err
	}
	cfg := kv.Config{Bucket: "b", Compression: x.compression}
	b, err := db.CreateBucket(context.Background(), cfg)
	if errors.Is(err, kv.ErrBucketExists) {
		b, err = db.UpdateBucket(context.Background(), cfg)
	}
	if err != nil {
		return nil, nil, errors.Join(err, db.Close())
	}
	return db, b, nil
}

func (x *tool) run(work func(*kv.Bucket) error) error {
	db, b, err := x.open()
	if err != nil {
		return err
	}
	return errors.Join(work(b), db.Close())
}

func (x *tool) put(b *kv.Bucket, key string, size int) error {
	revision, err := b.Put(context.Background(), key, make([]byte, size))
	if err == nil {
		x.kept[key] = revision
	}
	return err
}

func (x *tool) erase(b *kv.Bucket, key string) error {
	_, err := b.Erase(context.Background(), key, x.kept[key])
	delete(x.kept, key)
	return err
}

// write is a run that writes one small value.
func (x *tool) write(key string) error {
	return x.run(func(b *kv.Bucket) error { return x.put(b, key, 10) })
}

func (x *tool) segments() (files []crashfs.Info) {
	return slices.DeleteFunc(x.disk.Files(), func(f crashfs.Info) bool { return filepath.Ext(f.Name) != ".seg" })
}

func (x *tool) segmentBytes() (total int64) {
	for _, f := range x.segments() {
		total += f.Size
	}
	return total
}

// stored returns the revisions without a tombstone. It asks the store, because the engine would
// trim an overwritten revision again, and so hide that its tombstone is lost.
func stored(disk *crashfs.FS) (revisions []uint64, err error) {
	backend, err := filestore.Open("db", filestore.Options{FS: disk, ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer backend.Close()
	log, err := backend.Open("b")
	if err != nil {
		return nil, err
	}
	for record, err := range log.Records() {
		if err != nil {
			return nil, err
		}
		revisions = append(revisions, record.Revision)
	}
	return revisions, nil
}

func (x *tool) revisions() []uint64 { return slices.Sorted(maps.Values(x.kept)) }

func (x *tool) requireStored(t *testing.T, when ...any) {
	t.Helper()
	revisions, err := stored(x.disk)
	require.NoError(t, err, when...)
	require.Equal(t, x.revisions(), revisions, when...)
}

// writeDecodes is a run that writes a value, and reports whether it has decoded the index of a segment
// with a key table. Otherwise it only reads the header, and identifies the table.
func (x *tool) writeDecodes(t *testing.T, key string, size int) bool {
	t.Helper()
	const readsWithoutIndex = 2
	tables := keyTables(x.disk)
	require.NotEmpty(t, tables)
	segment, _, _ := strings.Cut(filepath.Base(tables[0]), ".keys.")
	var reads atomic.Int32
	x.disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.ReadAt && strings.HasSuffix(call.Name, segment) {
			reads.Add(1)
		}
	})
	defer x.disk.Before(nil)
	require.NoError(t, x.run(func(b *kv.Bucket) error { return x.put(b, key, size) }))
	require.GreaterOrEqual(t, int(reads.Load()), readsWithoutIndex)
	return reads.Load() > readsWithoutIndex
}

// beforeMerge writes until the next write merges segments without decoding all indexes. These have
// tombstones for records of their own, and of an earlier segment.
func (x *tool) beforeMerge(t *testing.T) {
	for i := range 100 {
		trial := x.on(x.disk.Everything())
		decodes := trial.writeDecodes(t, onDemandKey(1), 10)
		if len(trial.segments()) < len(x.segments()) && !decodes {
			return
		}
		require.NoError(t, x.write(onDemandKey(1+i%4)))
	}
	require.Fail(t, "no run merges without decoding")
}

func TestShortWritesMergeWithoutDecoding(t *testing.T) {
	const runs = 300
	x := newTool(t, 100)
	decodings := 0
	for i := range runs {
		if x.writeDecodes(t, fmt.Sprint("new.", i), 10) {
			decodings++
		}
		require.Less(t, len(x.segments()), 25)
	}
	assert.Positive(t, decodings, "compaction never sees the garbage")
	assert.LessOrEqual(t, decodings, runs*4/100)
	x.requireStored(t)
}

// Compaction would not merge the segments of a hot key with one that has a live record.
// If Close did not either, the next runs would decode again.
func TestShortWritesOfAHotKeyMerge(t *testing.T) { synctest.Test(t, testShortWritesOfAHotKeyMerge) }

// The clock stands still, so the index is as small as with the coarsest clock.
func testShortWritesOfAHotKeyMerge(t *testing.T) {
	x := newTool(t, 1500)
	previous := false
	for i := range 60 {
		key := "hot"
		if i%20 == 3 {
			key = fmt.Sprint("cold.", i)
		}
		decodes := x.writeDecodes(t, key, 3500)
		require.False(t, previous && decodes, "run %d", i)
		previous = decodes
	}
	x.requireStored(t)
}

// Small files of compressed values can be too large for a merge, which may have to expand them.
func TestMergeAllowsForCompression(t *testing.T) {
	const valueSize = 60_000
	x := newTool(t, 10)
	x.compression = true
	require.NoError(t, x.run(func(b *kv.Bucket) error {
		for i := range 80 {
			if err := x.put(b, fmt.Sprint("zeros.", i), valueSize); err != nil {
				return err
			}
		}
		return nil
	}))
	decodings := 0
	for i := range 100 {
		x.compression = i < 50
		if x.writeDecodes(t, onDemandKey(i), 10) {
			decodings++
		}
	}
	assert.LessOrEqual(t, decodings, 10)
	require.NoError(t, x.run(func(b *kv.Bucket) error { return b.Compact(t.Context()) }))
	for _, f := range x.segments() {
		assert.LessOrEqual(t, f.Size, int64(toolSegmentSize), f.Name)
	}
	x.requireStored(t)
}

// A live reader sees the same through the merges.
func TestMergesKeepTombstones(t *testing.T) {
	for seed := range testsize.Scale[uint64](1, 2, 40) {
		rng := rand.New(rand.NewPCG(seed, 3))
		x := newTool(t, 10)
		live, err := kv.OpenReadOnly("db", kv.FileSystem(x.disk), kv.Live())
		require.NoError(t, err)
		reader, err := live.Bucket(t.Context(), "b")
		require.NoError(t, err)
		for run := range 150 {
			key := onDemandKey(rng.IntN([]int{5, toolKeys}[rng.IntN(2)]))
			if rng.IntN(20) == 0 {
				require.NoError(t, x.run(func(b *kv.Bucket) error { return x.erase(b, key) }))
			} else {
				require.NoError(t, x.write(key))
			}
			x.requireStored(t, "seed %d, run %d", seed, run)
			if rng.IntN(5) > 0 {
				continue
			}
			seen := map[string]uint64{}
			for e, err := range reader.Entries(t.Context(), ">") {
				require.NoError(t, err)
				seen[e.Key] = e.Revision
			}
			require.Equal(t, x.kept, seen, "seed %d, run %d", seed, run)
		}
		require.NoError(t, live.Close())
	}
}

var syncPolicies = map[string][]kv.OpenOption{"SyncAlways": nil, "SyncNever": {kv.SyncNever()}}

func TestCrashDuringMerge(t *testing.T) {
	for name, opts := range testsize.Some(syncPolicies, "SyncAlways") {
		t.Run(name, func(t *testing.T) {
			x := newTool(t, 10, opts...)
			x.beforeMerge(t)
			before := x.on(x.disk)
			type image struct {
				disk    *crashfs.FS
				call    crashfs.Call
				durable bool
			}
			var mu sync.Mutex
			var images []image
			var acknowledged atomic.Bool
			rng := rand.New(rand.NewPCG(1, 2))
			x.disk.Before(func(call crashfs.Call) {
				if !call.Kind.Changes() {
					return
				}
				mu.Lock()
				defer mu.Unlock()
				written := acknowledged.Load()
				synced := written && opts == nil
				images = append(images, image{x.disk.Everything(), call, written}, image{x.disk.Strict(), call, synced})
				for range testsize.Scale(0, 1, 30) {
					images = append(images, image{x.disk.Mix(rng), call, synced})
				}
			})
			require.NoError(t, x.run(func(b *kv.Bucket) error {
				defer acknowledged.Store(true)
				return x.put(b, onDemandKey(1), 10)
			}))
			x.disk.Before(nil)
			images = append(images, image{x.disk.Strict(), crashfs.Call{}, true})

			for _, each := range images {
				next := x.on(each.disk)
				revisions, err := stored(each.disk)
				require.NoError(t, err, each.call)
				if !each.durable && slices.Equal(revisions, before.revisions()) {
					next = before.on(each.disk)
				}
				next.requireStored(t, each.call)
				require.NoError(t, next.write(onDemandKey(2)), each.call)
				next.requireStored(t, each.call)
			}
		})
	}
}

// requireRecovery checks a tool after a run on a disk that works again: it has lost nothing, and
// catches up on the merge.
func (x *tool) requireRecovery(t *testing.T, segmentsBefore int, when string) {
	t.Helper()
	x.requireStored(t, when)
	require.NoError(t, x.write(onDemandKey(2)), when)
	x.requireStored(t, when)
	require.Less(t, len(x.segments()), segmentsBefore, when)
}

func TestFaultDuringMerge(t *testing.T) {
	for name, opts := range testsize.Some(syncPolicies, "SyncNever") {
		t.Run(name, func(t *testing.T) {
			start := newTool(t, 10, opts...)
			start.beforeMerge(t)
			for _, fault := range testsize.Pick([]error{syscall.ENOSPC}, []error{syscall.EIO, syscall.ENOSPC}) {
				for n, reached := 1, true; reached; n += testsize.Scale(3, 1, 1) {
					x := start.on(start.disk.Strict())
					db, b, err := x.open()
					require.NoError(t, err)
					require.NoError(t, x.put(b, onDemandKey(1), 10))
					require.NoError(t, db.Sync(t.Context()))
					call := x.disk.Calls() + n
					x.disk.Fail(call, fault)
					closeErr := db.Close()
					reached = x.disk.Calls() >= call
					x.disk.Fail(call, nil)
					when := fmt.Sprintf("%v in call %d of Close, which returns %v", fault, n, closeErr)
					require.Empty(t, x.disk.Unclosed(), when)
					x.on(x.disk.Strict()).requireStored(t, when)
					x.requireRecovery(t, len(start.segments()), when)
				}
			}
		})
	}
}

// On a full disk no write is lost, and the next run merges.
func TestMergeOnAFullDisk(t *testing.T) {
	start := newTool(t, 10)
	start.beforeMerge(t)
	merged := map[bool]int{}
	for missing := int64(0); missing < 1<<20; missing = missing*5/4 + 200 {
		x := start.on(start.disk.Strict())
		db, b, err := x.open()
		require.NoError(t, err)
		require.NoError(t, x.put(b, onDemandKey(1), 10))
		var used int64
		for _, f := range x.disk.Files() {
			used += f.Size
		}
		x.disk.SetCapacity(max(used-missing, 0))
		closeErr := db.Close()
		if missing == 0 { // the reserve suffices
			require.NoError(t, closeErr)
		}
		merged[len(x.segments()) < len(start.segments())]++
		x.disk.SetCapacity(-1)
		when := fmt.Sprintf("%d bytes over the capacity, and Close returns %v", missing, closeErr)
		x.on(x.disk.Strict()).requireStored(t, when)
		x.requireRecovery(t, len(start.segments()), when)
	}
	require.Len(t, merged, 2, "the merge always or never succeeds")
}

// The files follow the live data, however much each run frees.
func TestShortWritesReclaimGarbage(t *testing.T) {
	for _, valueSize := range []int{300, 2000, 7000}[:testsize.Scale(1, 3, 3)] {
		x := newTool(t, valueSize)
		for i := 1; i < toolKeys; i++ {
			require.NoError(t, x.write(onDemandKey(i)))
			live := int64((toolKeys-i)*valueSize + toolKeys*100)
			require.Less(t, x.segmentBytes(), 2*live+toolSegmentSize/3, "values of %d bytes, run %d", valueSize, i)
		}
		x.requireStored(t)
	}
}

// Even writes that free nothing find the garbage that another program has left.
func TestShortWritesFindOldGarbage(t *testing.T) {
	const valueSize = 2000
	x := newTool(t, valueSize, kv.CompactAt(0.95))
	require.NoError(t, x.run(func(b *kv.Bucket) error {
		for i := 1; i < toolKeys*3/4; i++ {
			if err := x.put(b, onDemandKey(i), 10); err != nil {
				return err
			}
		}
		return nil
	}))
	require.Greater(t, x.segmentBytes(), int64(toolKeys*valueSize))
	x.opts = nil
	for i := range 300 {
		require.NoError(t, x.write(fmt.Sprint("new.", i)))
	}
	require.Less(t, x.segmentBytes(), int64(toolKeys*valueSize/2))
}

// A program that exits without Close cannot merge there.
func TestShortWritesWithoutCloseMerge(t *testing.T) {
	x := newTool(t, 10)
	for i := range 150 {
		synctest.Test(t, func(t *testing.T) {
			db, b, err := x.open()
			require.NoError(t, err)
			require.NoError(t, x.put(b, onDemandKey(i), 10))
			synctest.Wait()
			x.disk = x.disk.Everything()
			require.NoError(t, db.Close())
		})
		require.Less(t, len(x.segments()), 80)
	}
	x.requireStored(t)
}
