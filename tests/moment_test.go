package tests_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func createBuckets(t testing.TB, db *kv.DB, n int) (buckets []*kv.Bucket) {
	for i := range n {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: fmt.Sprintf("b%04d", i)})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "key", "value")
		require.NoError(t, err)
		buckets = append(buckets, b)
	}
	return buckets
}

// Each writer visits its buckets in a cycle. At any moment, their revisions descend along the cycle
// and differ by at most one.
func TestBackupIsOneMomentOfAllBuckets(t *testing.T) {
	cycles := [][]int{{0, 20, 39}, {38, 19, 1}}
	for name, policy := range map[string]kv.OpenOption{"synced": kv.SyncAlways(), "unsynced": kv.SyncNever()} {
		t.Run(name, func(t *testing.T) {
			db, err := kv.Open("db", kv.FileSystem(crashfs.New()), policy, kv.SegmentSize(filestore.MinSegmentSize))
			require.NoError(t, err)
			defer db.Close()
			buckets := createBuckets(t, db, 40)

			ctx, stop := context.WithCancel(t.Context())
			var writers sync.WaitGroup
			defer writers.Wait()
			defer stop()
			for _, cycle := range cycles {
				writers.Go(func() {
					for i := 0; ctx.Err() == nil; i++ {
						_, err := buckets[cycle[i%len(cycle)]].PutString(t.Context(), "key", "value")
						assert.NoError(t, err)
					}
				})
			}
			for range testsize.Scale(3, 10, 10) {
				var archive bytes.Buffer
				require.NoError(t, db.Backup(ctx, &archive))
				opts := filestore.ToolOptions{FS: crashfs.New()}
				require.NoError(t, filestore.Restore(ctx, &archive, "db", opts))
				report, err := filestore.Verify(ctx, "db", opts)
				require.NoError(t, err)
				slices.SortFunc(report.Buckets, func(a, b filestore.BucketReport) int { return strings.Compare(a.Bucket, b.Bucket) })
				for _, cycle := range cycles {
					first, second, third := report.Buckets[cycle[0]].Newest, report.Buckets[cycle[1]].Newest, report.Buckets[cycle[2]].Newest
					require.True(t, first >= second && second >= third && third+1 >= first, "%d, %d, %d", first, second, third)
				}
			}
		})
	}
}

// A firstWrite ends a backup as soon as it has taken its snapshots.
type firstWrite struct{ at time.Time }

func (w *firstWrite) Write([]byte) (int, error) {
	w.at = time.Now()
	return 0, io.ErrClosedPipe
}

// BenchmarkBackupPause reports the median time until a backup of 2,000 buckets begins to write. No
// call can wait for the backup after that.
func BenchmarkBackupPause(b *testing.B) {
	db, err := kv.Open(b.TempDir(), kv.SyncNever())
	require.NoError(b, err)
	defer db.Close()
	createBuckets(b, db, 2000)
	var pauses []time.Duration
	for b.Loop() {
		var w firstWrite
		start := time.Now()
		require.ErrorIs(b, db.Backup(b.Context(), &w), io.ErrClosedPipe)
		pauses = append(pauses, w.at.Sub(start))
	}
	slices.Sort(pauses)
	b.ReportMetric(pauses[len(pauses)/2].Seconds()*1000, "ms/pause")
}
