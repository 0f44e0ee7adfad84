package filestore_test

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// The active segment grows while no segment can be created or sealed. Whichever step fails, a power
// cut removes only the newest appends.
func TestRotationIsRetried(t *testing.T) {
	for _, step := range []crashfs.Kind{crashfs.Create, crashfs.WriteAt, crashfs.Rename, crashfs.OpenDir} {
		t.Run(string(step), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				b := newBucket(t, filestore.Options{FS: disk, Sync: filestore.SyncNever()})
				b.put(10)
				file, _ := locate(t, disk, b.want[1].Value)
				failed := 0
				disk.Before(func(c crashfs.Call) {
					if c.Kind == step && c.Name != file && !strings.HasPrefix(filepath.ToSlash(c.Name), "db/.reserve") {
						disk.Fail(c.N, syscall.ENOSPC)
						failed++
					}
				})
				rng := rand.New(rand.NewPCG(1, 2))
				for range 60 {
					b.put(20)
					synctest.Wait()
					image := disk.Mix(rng)
					image.Before(nil)
					_, err := read("db", filestore.Options{FS: image})
					require.NoError(t, err)
				}
				require.Greater(t, failed, 3)
				require.LessOrEqual(t, len(segments(t, disk, "db")), 2, "only the active segment and the next one")
				disk.Before(nil)
				b.overwrite(60, 200, 20)
				require.Greater(t, len(segments(t, disk, "db")), 3)
				b.reopen()
			})
		})
	}
}

// SyncEvery syncs some time after the first unsynced append. SyncNever syncs only when a segment is
// sealed. Without appends there are no syncs.
func TestSyncPolicies(t *testing.T) {
	for name, want := range map[string][]int{"always": {2, 2, 2}, "every": {0, 0, 1}, "never": {0, 0, 0}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := crashfs.New()
				policy := map[string]filestore.SyncPolicy{
					"always": filestore.SyncAlways(), "every": filestore.SyncEvery(time.Second), "never": filestore.SyncNever(),
				}[name]
				b := newBucket(t, filestore.Options{FS: disk, Sync: policy, SegmentSize: 1 << 20})
				b.put(10)
				time.Sleep(time.Minute)
				var syncs atomic.Int32
				disk.Before(func(c crashfs.Call) {
					if c.Kind == crashfs.Sync && strings.HasSuffix(c.Name, ".seg") {
						syncs.Add(1)
					}
				})
				b.put(10)
				b.put(10)
				for i, wait := range []time.Duration{0, time.Second - 1, time.Hour} {
					synctest.Sleep(wait)
					require.EqualValues(t, want[i], syncs.Load())
				}
				b.opts.FS = disk.Strict()
				states, err := read("db", b.opts)
				require.NoError(t, err)
				require.Equal(t, name != "never", len(states["b"].Records) == 3)
			})
		})
	}
}

// An append that is larger than a segment gets its own segment.
func TestLargeAppends(t *testing.T) {
	for name, policy := range policies {
		t.Run(name, func(t *testing.T) {
			b := newBucket(t, filestore.Options{FS: unsynced{}, Sync: policy})
			for _, size := range []int{10, 0, 3 << 20, 10, filestore.MinSegmentSize, 10} {
				b.put(size)
				recs := make([]store.Record, 200)
				for i := range recs {
					recs[i] = b.record(i)
				}
				require.NoError(t, b.try(recs, recs[7].Revision, 1))
			}
			b.check()
			b.reopen()
			b.put(10, 203)
			b.reopen()
		})
	}
}
