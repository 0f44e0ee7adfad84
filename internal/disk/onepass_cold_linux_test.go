package disk_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/revkv/kv"
)

// evict removes the segments of a closed database from the page cache.
func evict(b *testing.B, dir string) {
	names, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
	require.NoError(b, err)
	for _, name := range names {
		file, err := os.Open(name)
		require.NoError(b, err)
		require.NoError(b, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
		require.NoError(b, file.Close())
	}
}

// BenchmarkColdListing lists 100 MB of values that were written in random order, from the disk. It
// needs a temporary directory that is not in memory.
func BenchmarkColdListing(b *testing.B) {
	const keys, valueSize = 50_000, 2000
	dir := b.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(b, err)
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "b"})
	require.NoError(b, err)
	for _, n := range rand.New(rand.NewPCG(1, 2)).Perm(keys) {
		_, err := bucket.Put(b.Context(), fmt.Sprint("k.", n), make([]byte, valueSize))
		require.NoError(b, err)
	}
	require.NoError(b, db.Close())

	for b.Loop() {
		evict(b, dir)
		db, err := kv.OpenReadOnly(dir, once)
		require.NoError(b, err)
		bucket, err := db.Bucket(b.Context(), "b")
		require.NoError(b, err)
		all, err := entries(b.Context(), bucket, nil)
		require.NoError(b, err)
		require.Len(b, all, keys)
		require.NoError(b, db.Close())
	}
}
