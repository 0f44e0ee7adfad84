package natstest

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// largeValue makes 100 keys too large for the scrub that a small cache gets at every start.
const largeValue = 100_000

// runBriefly opens the bucket with a cache, and closes it at once.
func (c *clusterTest) runBriefly(dir string) {
	db := c.open(natskv.ClusterCache(dir))
	c.existingBucket(db)
	require.NoError(c, db.Close())
}

func TestClusterCacheForgetsErasedValuesAfterAKill(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir, killed := c.filledCache(kv.Config{}, 100, largeValue), c.TempDir()
		b := c.existingBucket(c.open(natskv.ClusterCache(dir)))
		for _, key := range []string{"k41", "k42"} { // the second falls into the pause after a scrub
			c.eraseKeys(b, key)
			time.Sleep(time.Second)
		}
		require.NoError(c, os.CopyFS(killed, os.DirFS(dir)))
		require.True(c, c.isOnDisk(killed, "value of k42"))
		c.runBriefly(killed)
		assert.False(c, c.isOnDisk(killed, "value of k42"))

		c.put(b, "k43", "new")
		c.runBriefly(killed)
		c.runBriefly(killed)
		assert.True(c, c.isOnDisk(killed, "value of k43"), "a start without an erasure does not rewrite the cache")
	})
}

func TestClusterCacheForgetsAnErasedValueThatLooksOverwritten(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir, other := c.filledCache(kv.Config{}, 100, 10), c.bucket(kv.Config{})
		c.eraseKeys(other, "k42")
		c.put(other, "k42", "new")
		c.runBriefly(dir)
		assert.False(c, c.isOnDisk(dir, "value of k42"))
	})
}

func TestClusterProcessesAgreeOnMarkersAfterHistoryWasReduced(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		db := c.open()
		running := c.ensure(db, expiringMarkers)
		c.putAndDelete(running, "k")
		c.putAndDelete(running, "other")
		require.NoError(c, errOf(db.UpdateBucket(c.ctx, kv.Config{Bucket: "b", History: 1})))
		c.requireCurrent(running)
		time.Sleep(2 * time.Minute)
		c.requireCurrent(running)
		assert.NoError(c, errOf(c.existingBucket(c.open()).Create(c.ctx, "k", nil)))
		assert.NoError(c, errOf(running.Create(c.ctx, "other", nil)))
	})
}

// A small cache is scrubbed at every start, which must not add files.
func TestClusterCacheStaysSmallOverManyStarts(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir, other := c.filledCache(kv.Config{}, 100, 10), c.bucket(kv.Config{})
		before := len(c.filesIn(dir))
		for i := range 30 {
			if i%2 == 0 {
				c.put(other, fmt.Sprint("new", i), "value")
			}
			c.runBriefly(dir)
		}
		assert.LessOrEqual(c, len(c.filesIn(dir)), before+8)
	})
}

func TestClusterCacheForgetsTheOldestValueOfABucketThatCanEvict(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir := c.filledCache(kv.Config{Evict: true, MaxBytes: 1 << 30}, 100, largeValue)
		c.eraseKeys(c.existingBucket(c.open()), "k0")
		c.runBriefly(dir)
		assert.False(c, c.isOnDisk(dir, "value of k0"))
	})
}
