package filestore_test

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A process ends before the new configuration of a bucket is durable. Then an opening fails because another
// bucket is damaged. The next one, after a repair, still makes the configuration durable.
func TestOpeningAfterOneThatFails(t *testing.T) {
	disk := crashfs.New()
	a := newBucket(t, filestore.Options{FS: disk})
	a.put(100)
	create(t, a.backend, "c")
	a.reopen()
	var killed *crashfs.FS
	disk.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.SyncDir && strings.HasSuffix(c.Name, "2-c") {
			disk.Before(nil)
			killed = disk.Everything()
		}
	})
	require.NoError(t, a.backend.Configure("c", []byte("new")))

	flip(t, killed, "db/1-b/MANIFEST", 50)
	_, err := filestore.Open("db", filestore.Options{FS: killed})
	require.ErrorIs(t, err, store.ErrCorrupt)
	flip(t, killed, "db/1-b/MANIFEST", 50)
	require.Equal(t, "new", mustRead(t, "db", filestore.Options{FS: killed})["c"].Config)
	require.Equal(t, "new", mustRead(t, "db", filestore.Options{FS: killed.Strict()})["c"].Config)
}

// Recovery replaces the manifest, cannot make that durable, and cannot put the old one back either. It must not remove the
// segment that the new one lists.
func TestRecoveryThatCannotBeUndone(t *testing.T) {
	disk := crashfs.New()
	b := newBucket(t, filestore.Options{FS: disk})
	b.put(100)
	killed := disk.Everything()
	want := mustRead(t, "db", filestore.Options{FS: killed, ReadOnly: true})
	var failing atomic.Int32 // how many more syncs
	var once sync.Once
	killed.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Rename {
			once.Do(func() { failing.Store(2) })
		} else if (c.Kind == crashfs.Sync || c.Kind == crashfs.SyncDir) && failing.Add(-1) >= 0 {
			killed.Fail(c.N, syscall.EIO)
		}
	})
	_, err := read("db", filestore.Options{FS: killed})
	require.ErrorIs(t, err, store.ErrFailed)
	require.Equal(t, want, mustRead(t, "db", filestore.Options{FS: killed}))
}

// An opening compares the checksums of all indexes, but decodes none before the log is used. That also holds after a crash,
// and beside a writer.
func TestOpeningDecodesNoSealedIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := crashfs.New()
		b := newBucket(t, filestore.Options{FS: disk})
		var batch []store.Record
		for range 40 {
			batch = append(batch, b.record(50))
		}
		require.NoError(t, b.try(batch))
		b.reopen()
		const sealed = "00000001.seg"
		reads := func(readOnly bool) int32 {
			var n atomic.Int32
			image := disk.Everything()
			image.Before(func(c crashfs.Call) {
				if c.Kind == crashfs.ReadAt && strings.HasSuffix(c.Name, sealed) {
					n.Add(1)
				}
			})
			backend := open(t, "db", filestore.Options{FS: image, ReadOnly: readOnly})
			_, err := backend.Open("b")
			require.NoError(t, errors.Join(err, backend.Close()))
			image.Before(nil)
			require.Len(t, mustRead(t, "db", filestore.Options{FS: image})["b"].Records, len(b.want))
			return n.Load()
		}
		closed := reads(false)
		b.put(10)
		b.put(10, 1, 41) // of the sealed segment and the active one
		synctest.Wait()
		require.Equal(t, closed, reads(false))
		require.Equal(t, closed, reads(true))
	})
}
