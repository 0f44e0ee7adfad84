package filestore_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Background compaction removes the segments that hold only obsolete tombstones.
func TestObsoleteTombstonesAreCompacted(t *testing.T) {
	for name, reopen := range map[string]bool{"open": false, "reopened": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBucket(t, filestore.Options{Sync: filestore.SyncNever(), SegmentSize: 8 << 10})
				b.overwrite(22, 20, 100) // leaves dead records, whose tombstones are needed
				for round := range 8 {
					b.burst(3000, 1000, 0)
					if reopen {
						b.reopen()
					}
					b.put(10)
					synctest.Wait()
					require.Less(t, b.directorySize(), int64(20<<10), "round %d", round)
				}
				b.reopen()
			})
		})
	}
}

// Compaction keeps the tombstones of records that are still in a file, and does not copy them again
// and again, even if they repeat each other.
func TestNeededTombstonesAreKept(t *testing.T) {
	testsize.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		opts := filestore.Options{FS: disk, Sync: filestore.SyncNever(), SegmentSize: 8 << 10}
		b := newBucket(t, opts)
		recs := []store.Record{b.record(120 << 10)}
		var trim []uint64
		for range 300 {
			recs = append(recs, b.record(0))
			trim = append(trim, b.newest)
		}
		require.NoError(t, b.try(recs))
		for range 100 {
			for range 30 {
				require.NoError(t, b.try(nil, trim...))
			}
			b.put(1 << 10)  // rotates the segment, and keeps it from being merged
			synctest.Wait() // never returns if compaction loops
		}
		b.reopen()
	})
}
