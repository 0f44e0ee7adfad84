package repository

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A readCounter counts the files that are opened for reading, and the bytes that are read.
type readCounter struct {
	vfs.FS
	opened, bytes int
}

func (c *readCounter) Open(name string) (vfs.File, error) {
	f, err := c.FS.Open(name)
	c.opened++
	return countedFile{f, c}, err
}

type countedFile struct {
	vfs.File
	counter *readCounter
}

func (f countedFile) ReadAt(p []byte, at int64) (int, error) {
	f.counter.bytes += len(p)
	return f.File.ReadAt(p, at)
}

func TestNewestOpensNoEarlierIncrement(t *testing.T) {
	withServer(t, func(f *serverFixture, _ time.Time) {
		f.outlive("a")
		for i := range 50 {
			f.put("a", "k", fmt.Sprint(i))
			f.save()
		}
		saved := f.saveBehind("b")
		counter := &readCounter{FS: f.target}
		head, err := readNewest(f.Context(), counter, repoDir, nil)
		require.NoError(f, err)
		assert.True(f, head.Time.Equal(saved.Time))
		assert.Equal(f, f.report().Stale, head.Stale)
		assert.Empty(f, head.Replaced)
		assert.LessOrEqual(f, counter.opened, len(f.chains())+2)
	})
}

func TestNewestNeedsEveryAncestor(t *testing.T) {
	for lost := range 3 {
		withServer(t, func(f *serverFixture, _ time.Time) {
			for i := range 3 {
				f.put("a", "k", fmt.Sprint(i))
				f.save()
			}
			points, err := allPoints(f.target)
			require.NoError(f, err)
			require.NoError(f, f.target.Remove(f.chains()[0].path(points[lost])))
			_, err = readNewest(f.Context(), f.target, repoDir, nil)
			assert.ErrorIs(f, err, store.ErrCorrupt, lost)
		})
	}
}

func TestNewestListsOnlyTheLastChain(t *testing.T) {
	s := sketchTwoChains(t)
	listed := s.count(crashfs.List, func() {
		_, err := readNewest(t.Context(), s.disk, repoDir, nil)
		require.NoError(t, err)
	})
	require.Equal(t, 2, listed, "the repository and one chain")
}

func TestNewestReportsADatabaseThatMayHaveComeBackEmpty(t *testing.T) {
	for name, c := range map[string]struct {
		replace func(f *fixture, saved *crashfs.FS)
		isBreak bool
	}{
		"empty": {func(f *fixture, _ *crashfs.FS) {
			f.boot(crashfs.New())
			f.put("other", "k", "v")
		}, true},
		"with a namesake": {func(f *fixture, _ *crashfs.FS) {
			f.boot(crashfs.New())
			f.put("shop", "k", "default")
		}, true},
		"with only its replica": {func(f *fixture, saved *crashfs.FS) {
			f.boot(saved)
			require.NoError(f, f.db.DeleteBucket(f.Context(), "shop"))
		}, true},
		"restored": {(*fixture).boot, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, false)
			replica, err := f.db.NewReplica(t.Context(), kv.Config{Bucket: "rates"}, []byte("origin"))
			require.NoError(t, err)
			require.NoError(t, replica.Publish())
			f.put("shop", "k", "v")
			f.save()
			saved := f.disk.Everything()
			require.NoError(t, replica.Apply(&kv.ReplicaPart{Newest: 1}))
			f.save()

			time.Sleep(time.Second)
			c.replace(f, saved)
			_, _ = f.trySave() // it warns of that
			require.Len(t, f.chains(), 2, name)
			head, err := readNewest(t.Context(), f.target, repoDir, nil)
			require.NoError(t, err, name)
			assert.Equal(t, c.isBreak, len(head.Replaced) > 0, name)
		})
	}
}

func TestNewestReportsABreakOnceEvenIfItsChainIsCorrupt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.put("shop", "k", "v")
		f.save()
		lost := filesOf(f.target, ".point")[0]
		f.boot(crashfs.New())
		f.put("other", "k", "v")
		_, _ = f.trySave() // it warns of that
		f.put("renamed", "k", "v")
		require.NoError(t, f.db.DeleteBucket(t.Context(), "other"))
		f.w.intact = false // the next point begins a chain
		f.save()
		edit(t, f.target, lost, func(data []byte) { clear(data) })

		head, err := readNewest(t.Context(), f.target, repoDir, nil)
		require.NoError(t, err)
		assert.Len(t, head.Replaced, 1)
	})
}

func TestNewestAcceptsTheRestoreOfADatabaseThatBeganEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, false)
		f.save()
		f.put("shop", "k", "v")
		f.save()
		saved := f.disk.Everything()
		f.put("shop", "k", "lost")
		f.save()

		time.Sleep(time.Second)
		f.boot(saved)
		_, _ = f.trySave() // it warns of that
		require.Len(t, f.chains(), 2)
		head, err := readNewest(t.Context(), f.target, repoDir, nil)
		require.NoError(t, err)
		assert.Empty(t, head.Replaced)
	})
}
