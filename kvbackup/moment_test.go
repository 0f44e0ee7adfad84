package kvbackup_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
)

// Each of 64 writers stores its next number as a customer, and then as an order in a bucket that is read later.
// The manifests change meanwhile.
func TestABackupByAReaderIsFromOneMoment(t *testing.T) {
	const writers, half, rounds = 64, 50, 100
	ctx, dir, scratch := t.Context(), t.TempDir(), t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	var buckets []*kv.Bucket
	for i := range 2 * half {
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: fmt.Sprint("b", i)})
		require.NoError(t, err)
		buckets = append(buckets, b)
	}
	writing, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for w := range writers {
		running.Go(func() {
			for n := 1; n <= rounds && writing.Err() == nil; n++ {
				for _, b := range []*kv.Bucket{buckets[w%half], buckets[w%half+half]} {
					_, err := b.PutString(ctx, fmt.Sprint(w), fmt.Sprintf("%09d", n))
					assert.NoError(t, err)
				}
			}
		})
	}
	running.Go(func() {
		for _, b := range buckets {
			assert.NoError(t, b.Compact(ctx))
		}
	})

	requireOneMoment := func(backup string) {
		state, _, err := kvbackup.Open(ctx, backup, time.Time{})
		require.NoError(t, err)
		defer state.Close()
		number := func(bucket, w int) string {
			b, err := state.Bucket(ctx, fmt.Sprint("b", bucket))
			require.NoError(t, err)
			e, err := b.Get(ctx, fmt.Sprint(w))
			if err != nil {
				require.ErrorIs(t, err, kv.ErrKeyNotFound)
			}
			return string(e.Value)
		}
		for w := range writers {
			require.GreaterOrEqual(t, number(w%half, w), number(w%half+half, w), backup)
		}
	}
	reader, err := kv.OpenReadOnly(dir, kv.Live(), kv.LoadOnDemand())
	require.NoError(t, err)
	defer reader.Close()
	repo, archive := filepath.Join(scratch, "repo"), filepath.Join(scratch, "archive")
	backup, err := kvbackup.Start(reader, repo, kvbackup.Options{Keep: time.Hour, Every: time.Hour})
	require.NoError(t, err)
	defer backup.Close()
	for range 3 {
		_, err := backup.Save(ctx)
		require.NoError(t, err)
		requireOneMoment(repo)
		f, err := os.Create(archive)
		require.NoError(t, err)
		require.NoError(t, reader.Backup(ctx, f))
		require.NoError(t, f.Close())
		requireOneMoment(archive)
	}
}
