package natstest

import (
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvexpvar"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/internal/follow/cachedir"
	"github.com/revkv/kv/natskv/internal/follow/cluster"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// openOnDisk opens a database whose cache is on a simulated disk.
func (c *clusterTest) openOnDisk(disk *crashfs.FS) *kv.DB {
	c.Helper()
	options := cluster.Options{Cache: &cachedir.Dir{FS: disk, Path: "/cache"}, Log: slog.New(slog.DiscardHandler)}
	db, err := cluster.Open(c.ctx, connectTo(c.T, c.server), options)
	require.NoError(c, err)
	c.Cleanup(func() { _ = db.Close() }) // the disk may have failed
	return db
}

func (c *clusterTest) overwriteByte(path string, offset int) {
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	require.NoError(c, err)
	require.NoError(c, errOf(file.WriteAt([]byte{0xA5}, int64(offset))))
	require.NoError(c, file.Close())
}

// corruptValue changes the value of a key of fillKeys in a cache.
func (c *clusterTest) corruptValue(dir, key string) {
	for path, data := range c.filesIn(dir) {
		if offset := strings.Index(data, "value of "+key+" "); offset >= 0 {
			c.overwriteByte(filepath.Join(dir, path), offset)
			return
		}
	}
	require.Fail(c, "the cache lacks the value", key)
}

func TestClusterCacheIsRebuiltAtOpen(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		intact := c.filledCache(kv.Config{}, 20, 500)
		corruptions := []func(path string, size int){
			func(path string, _ int) { require.NoError(c, os.Remove(path)) },
			func(path string, size int) { require.NoError(c, os.Truncate(path, int64(size/2))) },
			func(path string, _ int) { c.overwriteByte(path, 0) },
			func(path string, size int) { c.overwriteByte(path, size/2) },
			func(path string, size int) { c.overwriteByte(path, max(0, size-100)) },
		}
		for path, data := range c.filesIn(intact) {
			for i, corrupt := range corruptions {
				c.Log(path, i)
				dir := c.TempDir()
				require.NoError(c, os.CopyFS(dir, os.DirFS(intact)))
				corrupt(filepath.Join(dir, path), len(data))
				db := c.open(natskv.ClusterCache(dir))
				c.requireCurrent(c.existingBucket(db))
				require.NoError(c, db.Close())
			}
		}
	})
}

func TestClusterCacheIsRebuiltInUse(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const keys, size = 100, 1000
		dir := c.filledCache(kv.Config{}, keys, size)
		db := c.open(natskv.ClusterCache(dir))
		b := c.existingBucket(db)
		getInTx := func(tx *kv.Tx) error { return errOf(tx.Get("k7")) }
		reads := map[string]func() error{
			"Get":         func() error { return errOf(b.Get(c.ctx, "k7")) },
			"GetRevision": func() error { return errOf(b.GetRevision(c.ctx, "k7", 8)) },
			"History":     func() error { return errOf(b.History(c.ctx, "k7")) },
			"Transact":    func() error { return errOf(b.Transact(c.ctx, getInTx)) },
			"Export": func() error {
				require.ErrorIs(c, b.Export(c.ctx, io.Discard), kv.ErrCorrupt)
				return b.Export(c.ctx, io.Discard)
			},
		}
		for name, read := range reads {
			c.corruptValue(dir, "k7")
			require.NoError(c, read(), name)
			c.put(b, name, "1")
			c.requireCurrent(b)
		}
		require.NoError(c, db.Close())

		js := connectTo(c.T, c.server)
		c.requireCurrent(c.existingBucket(c.openWith(js, natskv.ClusterCache(dir))))
		assert.Less(c, js.Conn().Stats().InBytes, uint64(keys*size/4), "the rebuilt copy is stored")
	})
}

func TestClusterCacheForgetsErasedValuesDespiteCorruption(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		dir := c.filledCache(kv.Config{}, 100, 10)
		b := c.existingBucket(c.open(natskv.ClusterCache(dir)))
		c.corruptValue(dir, "k7")
		c.eraseKeys(b, "k10")
		time.Sleep(30 * time.Second)
		assert.False(c, c.isOnDisk(dir, "value of k10"))
		c.requireCurrent(b)
	})
}

// It runs outside a bubble, whose clock the readers would stop.
func TestClusterCacheIsReplacedUnderReaders(t *testing.T) {
	c := &clusterTest{T: t, ctx: t.Context(), server: start(t, t.TempDir())}
	dir := c.TempDir()
	b := c.bucket(kv.Config{}, natskv.ClusterCache(dir))
	c.fillKeys(b, 50, 10)
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	readers.Go(func() {
		for !stop.Load() {
			e, err := b.Get(c.ctx, "k1")
			if !assert.NoError(c, err) || !assert.Contains(c, string(e.Value), "value of k1 ") {
				return
			}
		}
	})
	readers.Go(func() {
		for !stop.Load() {
			for e, err := range b.Entries(c.ctx, ">", kv.Limit(10)) { // these precede k7
				if err != nil {
					assert.ErrorIs(c, err, kv.ErrPositionLost)
				} else {
					assert.Contains(c, string(e.Value), "value of "+e.Key+" ")
				}
			}
		}
	})
	for range testsize.Pick(3, 30) {
		c.corruptValue(dir, "k7")
		require.NoError(c, errOf(b.Get(c.ctx, "k7")))
	}
}

// The power is cut at random calls of a first start and of a restart, with writes and erasures.
func TestClusterCacheSurvivesPowerCuts(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		other := c.bucket(kv.Config{History: 2})
		c.fillKeys(other, 20, 100)
		disk, random := crashfs.New(), rand.New(rand.NewPCG(1, 2))
		var mu sync.Mutex
		var images []*crashfs.FS
		disk.Before(func(crashfs.Call) {
			mu.Lock()
			defer mu.Unlock()
			if random.IntN(testsize.Pick(8, 1)) == 0 {
				images = append(images, disk.Mix(random))
			}
		})
		for round := range 2 {
			db := c.openOnDisk(disk)
			b := c.existingBucket(db)
			c.fillKeys(b, 5, 100)
			c.eraseKeys(b, fmt.Sprint("k", 10+round))
			require.NoError(c, db.Close())
			c.fillKeys(other, 3, 100)
			c.eraseKeys(other, fmt.Sprint("k", 15+round))
		}
		require.NotEmpty(c, images)
		want := c.contentsOf(other)
		for _, image := range images {
			db := c.openOnDisk(image)
			require.Equal(c, want, c.contentsOf(c.existingBucket(db)))
			require.NoError(c, db.Close())
		}
	})
}

func TestClusterCacheOnFullDisk(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		isFull := func(err error) {
			c.Helper()
			require.ErrorIs(c, err, syscall.ENOSPC)
			require.ErrorContains(c, err, "the cache cannot be written")
		}
		const size = 500_000
		disk, other := crashfs.New(), c.bucket(kv.Config{})
		db := c.openOnDisk(disk)
		c.fillKeys(other, 2, size)
		disk.SetCapacity(size)
		isFull(errOf(db.Bucket(c.ctx, "b")))
		disk.SetCapacity(-1)
		b := c.existingBucket(db)

		disk.SetCapacity(0)
		c.fillKeys(other, 10, size)
		last := c.put(other, "k0", "new")
		time.Sleep(time.Second)
		isFull(errOf(b.Get(c.ctx, "k0")))
		isFull(errOf(b.Create(c.ctx, "k0", nil)))
		isFull(errOf(b.Transact(c.ctx, func(tx *kv.Tx) error { return errOf(tx.Get("k0")) })))
		isFull(db.Ping(c.ctx))
		err := errOf(b.PutString(c.ctx, "k1", "rejected"))
		isFull(err)
		assert.ErrorIs(c, err, kv.ErrNotWritten)
		assert.Equal(c, last, c.stream().CachedInfo().State.LastSeq)
		assert.NoError(c, errOf(kvexpvar.Read(c.ctx, db)))

		disk.SetCapacity(-1)
		time.Sleep(15 * time.Second)
		require.NoError(c, db.Ping(c.ctx))
		c.put(b, "k1", "accepted")
		c.requireCurrent(b)
	})
}

func TestClusterCacheOnFailedDisk(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		disk := crashfs.New()
		db := c.openOnDisk(disk)
		b := c.ensure(db, kv.Config{})
		c.put(b, "a", "old")
		disk.FailFrom(disk.Calls()+1, syscall.EIO)
		c.put(b, "a", "new") // the cluster has stored it
		assert.ErrorIs(c, errOf(b.Get(c.ctx, "a")), syscall.EIO)
		assert.ErrorIs(c, db.Ping(c.ctx), syscall.EIO)
		assert.Equal(c, map[string]string{"a": "new"}, c.values(c.existingBucket(c.openOnDisk(disk.Everything()))))
	})
}
