// Package packing tests buckets that are large enough to pack their keys. Its tests measure the heap,
// so they have a process of their own, and none is parallel.
package packing

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// many is more than the 32,768 revisions from which a bucket packs.
var many = testsize.Scale(40_000, 200_000, 1_000_000)

const batchLen = 1000

// emptyBucket bounds the memory of a bucket without keys, which includes the buffers of its log.
const emptyBucket = 2 << 20

func key(i int) string { return fmt.Sprintf("customer.%07d.mail", i) }

func open(t *testing.T, dir string, config kv.Config) (*kv.DB, *kv.Bucket) {
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	config.Bucket = "b"
	b, err := db.CreateOrUpdateBucket(t.Context(), config)
	require.NoError(t, err)
	return db, b
}

// put writes the keys from one number up to another.
func put(t *testing.T, b *kv.Bucket, from, until int, opts ...kv.PutOption) (last uint64) {
	for ; from < until; from += batchLen {
		ops := make([]kv.Op, batchLen)
		for i := range ops {
			ops[i] = kv.PutOp(key(from+i), []byte("value"), opts...)
		}
		revisions, err := b.Apply(t.Context(), ops...)
		require.NoError(t, err)
		last = revisions[batchLen-1]
	}
	return last
}

// heap returns the live bytes and objects.
func heap() (size, objects int) {
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc), int(m.HeapObjects)
}

// measureHeap returns a function that returns the growth of the heap since this call.
func measureHeap() func() (size, objects int) {
	oldSize, oldObjects := heap()
	return func() (int, int) {
		size, objects := heap()
		return size - oldSize, objects - oldObjects
	}
}

func TestKeysAtRestAreNoObjects(t *testing.T) {
	const recent = 4 * 4096 // objects of the latest writes
	dir, config := t.TempDir(), kv.Config{History: 10}
	growth := measureHeap()
	db, b := open(t, dir, config)
	for range 3 {
		put(t, b, 0, many, kv.KeyTTL(time.Hour))
	}
	_, objects := growth()
	require.Less(t, objects, recent+many/4, "after writes")

	require.NoError(t, db.Close())
	_, b = open(t, dir, config)
	history, err := b.History(t.Context(), key(7))
	require.NoError(t, err)
	require.Len(t, history, 3)
	_, objects = growth()
	require.Less(t, objects, recent+many/4, "after opening")
}

func TestListingStoresNoLongKeyTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, keyLen = 40_000, 500
		write := func(b *kv.Bucket, from, until int) {
			for i := from; i < until; i++ {
				_, err := b.Put(t.Context(), fmt.Sprintf("%0*d", keyLen, i), nil)
				require.NoError(t, err)
			}
		}
		dir, growth := t.TempDir(), measureHeap()
		db, b := open(t, dir, kv.Config{})
		write(b, 0, keys)
		require.NoError(t, db.Close())
		_, b = open(t, dir, kv.Config{})
		requireOneCopy := func(keys int) {
			require.Equal(t, keys, countKeys(t, b))
			synctest.Wait()
			size, _ := growth()
			require.Less(t, size/keys, keyLen*7/4)
		}
		requireOneCopy(keys)
		write(b, keys/2, keys*3/2)
		requireOneCopy(keys * 3 / 2)
	})
}

func countKeys(t *testing.T, b *kv.Bucket, opts ...kv.ListOption) (n int) {
	for _, err := range b.Keys(t.Context(), ">", opts...) {
		require.NoError(t, err)
		n++
	}
	return n
}

func TestQueueFreesFinishedJobs(t *testing.T) {
	const backlog = 35_000
	growth := measureHeap()
	_, b := open(t, t.TempDir(), kv.Config{})
	finish := func(upTo uint64) {
		_, err := b.Erase(t.Context(), ">", upTo)
		require.NoError(t, err)
	}
	last := put(t, b, 0, backlog)
	full, _ := growth()
	for i := backlog; i < backlog+many; i += batchLen {
		last = put(t, b, i, i+batchLen)
		finish(last - backlog)
	}
	size, _ := growth()
	require.Less(t, size, 2*full+emptyBucket, "with the same backlog")

	finish(last)
	require.NoError(t, b.Compact(t.Context()))
	size, _ = growth()
	require.Less(t, size, emptyBucket, "without jobs")
}

func TestKeysThatExpireTogetherFreeTheirMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		growth := measureHeap()
		_, b := open(t, t.TempDir(), kv.Config{})
		put(t, b, 0, many, kv.KeyTTL(time.Minute))
		time.Sleep(time.Hour)
		status, err := b.Status(t.Context())
		require.NoError(t, err)
		require.Zero(t, status.Values)
		size, _ := growth()
		require.Less(t, size, emptyBucket)
	})
}

// A listing that is never continued retains the revisions that it sees, but not each later arena.
func TestAbandonedListingRetainsOneRevisionOfEachKey(t *testing.T) {
	growth := measureHeap()
	_, b := open(t, t.TempDir(), kv.Config{})
	put(t, b, 0, many)
	next, stop := iter.Pull2(b.Entries(t.Context(), ">"))
	defer stop()
	first, err, _ := next()
	require.NoError(t, err)
	before, _ := growth()

	put(t, b, 0, many)
	once, _ := growth()
	put(t, b, 0, many)
	put(t, b, 0, many)
	thrice, _ := growth()
	require.Less(t, thrice, once*3/2)
	second, err, _ := next()
	require.NoError(t, err)
	require.Equal(t, []any{key(0), uint64(1), key(1), uint64(2)}, []any{first.Key, first.Revision, second.Key, second.Revision})

	stop()
	put(t, b, 0, many)
	require.NoError(t, b.Compact(t.Context()))
	size, objects := growth()
	require.Less(t, size, before*3/2+emptyBucket)
	require.Less(t, objects, many*3/2+4*4096, "the tree has an object for each key")
}

func TestNoArenaKeepsAShreddedName(t *testing.T) {
	dir := t.TempDir()
	db, b := open(t, dir, kv.Config{})
	put(t, b, 0, many)
	require.NoError(t, db.Close())
	_, b = open(t, dir, kv.Config{}) // a load packs all keys
	// A record has the number of its revisions and the length of its key before that key. These
	// bytes are built after each dump, which would otherwise contain them.
	hasRecord := func(i int) bool {
		dump := dumpHeap(t)
		defer clear(dump)
		record := append(binary.LittleEndian.AppendUint16([]byte{1}, uint16(len(key(i)))), key(i)...)
		defer clear(record)
		return bytes.Contains(dump, record)
	}
	require.True(t, hasRecord(7))
	_, err := b.Erase(t.Context(), key(7), uint64(many)) // so its record is garbage before the shred
	require.NoError(t, err)

	require.NoError(t, b.Shred(t.Context(), key(7), key(8)))
	require.False(t, hasRecord(7))
	require.False(t, hasRecord(8))
	require.True(t, hasRecord(9))
}

func TestNoTreeKeepsAShreddedName(t *testing.T) {
	for _, padding := range []int{0, 500}[:testsize.Scale(1, 2, 2)] {
		// These bytes are built after each dump, which would otherwise contain them.
		name := func(i int) []byte {
			name := fmt.Appendf(make([]byte, 0, 600), "customer.0004000.%d.", i)
			return append(name, bytes.Repeat([]byte{'a' + byte(i)}, 20+padding)...)
		}
		inHeap := func(i int) bool {
			dump, wanted := dumpHeap(t), name(i)
			defer clear(dump)
			defer clear(wanted)
			return bytes.Contains(dump, wanted)
		}
		dir := t.TempDir()
		db, b := open(t, dir, kv.Config{})
		for i := range 2 {
			_, err := b.Put(t.Context(), string(name(i)), nil)
			require.NoError(t, err)
		}
		put(t, b, 0, many)
		require.NoError(t, db.Close())
		_, b = open(t, dir, kv.Config{})
		require.Equal(t, 1, countKeys(t, b, kv.Limit(1))) // most piles are not sorted yet

		require.NoError(t, b.Shred(t.Context(), "customer.0004000.0.>"))
		require.False(t, inHeap(0))
		require.True(t, inHeap(1))
	}
}

// dumpHeap returns the bytes of all live objects.
func dumpHeap(t *testing.T) []byte {
	file, err := os.Create(filepath.Join(t.TempDir(), "heap"))
	require.NoError(t, err)
	defer os.Remove(file.Name())
	runtime.GC()
	debug.WriteHeapDump(file.Fd())
	require.NoError(t, file.Close())
	dump, err := os.ReadFile(file.Name())
	require.NoError(t, err)
	return dump
}
