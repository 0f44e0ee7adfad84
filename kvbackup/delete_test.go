package kvbackup_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvbackup"
)

func TestDeleteBucketFirstSavesAPointOfEachBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, shop := openShop(t)
		repos := []string{t.TempDir(), t.TempDir()}
		for _, repo := range repos {
			backup, err := kvbackup.Start(db, repo, quiet)
			require.NoError(t, err)
			defer backup.Close()
		}
		time.Sleep(time.Minute)
		setPrice(t, shop, "4")
		require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
		for _, repo := range repos {
			assert.Equal(t, "4", priceAt(t, repo, time.Time{}))
		}
	})
}

// endingContext is done from the second call of Err on, so DeleteBucket passes its first check.
type endingContext struct {
	context.Context
	cancel context.CancelFunc
}

func (c endingContext) Err() error {
	defer c.cancel()
	return c.Context.Err()
}

func TestBucketStaysIfTheContextEndsBeforeItsPoint(t *testing.T) {
	db, shop := openShop(t)
	backup, err := kvbackup.Start(db, t.TempDir(), quiet)
	require.NoError(t, err)
	defer backup.Close()
	ctx, cancel := context.WithCancel(t.Context())
	assert.ErrorIs(t, db.DeleteBucket(endingContext{ctx, cancel}, "shop"), context.Canceled)
	setPrice(t, shop, "4")
}

func TestOnErrorCanDeleteABucketOfAFailingBackup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, shop := openShop(t)
		repo := t.TempDir()
		var reported []string
		onError := func(err error) {
			reported = append(reported, err.Error())
			if len(reported) == 1 {
				assert.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			}
		}
		backup, err := kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour, OnError: onError})
		require.NoError(t, err)
		time.Sleep(time.Minute + time.Second/2) // between two points
		chains, err := filepath.Glob(filepath.Join(repo, "*.chain"))
		require.NoError(t, err)
		require.NoError(t, os.MkdirAll(filepath.Join(chains[0], "point.tmp", "full"), 0o700)) // no point can be written
		setPrice(t, shop, "4")
		time.Sleep(2 * time.Second)
		_ = backup.Close() // the result depends on whether a new chain has begun
		require.Greater(t, len(reported), 1)
		assert.Contains(t, reported[1], "before a bucket is deleted")
	})
}
