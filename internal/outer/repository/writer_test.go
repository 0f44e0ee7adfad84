package repository

import (
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// openAndClose returns the error of a second Writer of the database.
func (f *fixture) openAndClose(target vfs.FS, dir string) error {
	w, err := OpenWriter(f.db, dir, Options{Keep: time.Hour, fsys: target})
	if err != nil {
		return err
	}
	return w.Close()
}

func TestTheDirectoryOfARepositoryIsDurable(t *testing.T) {
	for name, prepare := range map[string]func(f *fixture, target *crashfs.FS){
		"it is new":              func(*fixture, *crashfs.FS) {},
		"its creator was killed": func(f *fixture, target *crashfs.FS) { require.NoError(f, target.MakeDir(repoDir)) },
		"it is created concurrently": func(f *fixture, target *crashfs.FS) {
			onCall(target, crashfs.MakeDir, repoDir, func(crashfs.Call) {
				target.Before(nil)
				require.NoError(f, target.MakeDir(repoDir))
			})
		},
		"its first sync has failed": func(f *fixture, target *crashfs.FS) {
			onCall(target, crashfs.MakeDir, repoDir, func(crashfs.Call) { rejectCalls(target, crashfs.SyncDir, "", syscall.EIO) })
			require.ErrorIs(f, f.openAndClose(target, repoDir), syscall.EIO)
			target.Before(nil)
			_, err := target.List(repoDir)
			require.ErrorIs(f, err, fs.ErrNotExist, "a second sync of an unchanged parent proves nothing")
		},
	} {
		inProcess(t, func(f *fixture) {
			target := crashfs.New()
			prepare(f, target)
			require.NoError(f, f.openAndClose(target, repoDir), name)
			_, err := target.Strict().List(repoDir)
			assert.NoError(f, err, name)
		})
	}
}

func TestOpenWriterToleratesOnlyDeniedAccessToAncestors(t *testing.T) {
	inProcess(t, func(f *fixture) {
		// Only listing the repository and syncing its name are essential.
		for kind, essential := range map[crashfs.Kind]string{crashfs.List: repoDir, crashfs.OpenDir: "home"} {
			for fault, want := range map[error]error{fs.ErrPermission: nil, syscall.EIO: syscall.EIO, fs.ErrNotExist: fs.ErrNotExist} {
				target := crashfs.New()
				require.NoError(f, target.MakeDir("home"))
				onCall(target, kind, "", func(c crashfs.Call) {
					if !strings.Contains(c.Name, essential) {
						target.Fail(c.N, fault)
					}
				})
				assert.ErrorIs(f, f.openAndClose(target, filepath.Join("home", repoDir)), want, "%s: %v", kind, fault)
			}
		}
	})
}

func TestOpenWriterSaysWhyItCannotCreateTheDirectory(t *testing.T) {
	inProcess(t, func(f *fixture) {
		rejectCalls(f.target, crashfs.MakeDir, "", syscall.ENOSPC)
		assert.ErrorIs(f, f.openAndClose(f.target, "other"), syscall.ENOSPC)
	})
}

func TestANewVolumeCountsAsEmpty(t *testing.T) {
	inProcess(t, func(f *fixture) {
		require.NoError(f, f.target.MakeDir("volume"))
		require.NoError(f, f.target.MakeDir(filepath.Join("volume", "lost+found")))
		assert.NoError(f, f.openAndClose(f.target, "volume"))
	})
}

// plainLocks is a file system whose locks are no vfs.HeldLocks.
type plainLocks struct{ vfs.FS }

func (p plainLocks) Lock(name string) (io.Closer, error) {
	lock, err := p.FS.Lock(name)
	return struct{ io.Closer }{lock}, err
}

func TestAPlainLockIsReleasedOnce(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.opts.fsys = plainLocks{f.target}
		f.restartWriter()
		unlocks := tallyCalls(f.target, crashfs.Unlock, lockName, func() {
			f.saveChain("1", "2")
			assert.NoError(f, f.w.Close())
			assert.NoError(f, f.w.Close())
		})
		assert.Equal(f, 1, unlocks)
	})
}

func TestANewWriterContinuesTheAncestryAndTheHold(t *testing.T) {
	for name, c := range map[string]struct {
		chains []outline
		want   outline // of the next chain
	}{
		"an intact chain": {
			[]outline{{points: "1@10 2@11", origin: 10}},
			outline{origin: 10, previous: 10, after: 11}},
		"a corrupt chain after an intact one": {
			[]outline{{points: "1@10", origin: 10}, {points: "2@20 3@21", isCorrupt: true}},
			outline{origin: 10, previous: 20, after: 21}},
		"only a corrupt chain": {
			[]outline{{points: "1@10", isCorrupt: true}},
			outline{origin: outlineNow, previous: 10, after: 10, heldBelow: 2}},
		"a chain without an origin after held ones": {
			[]outline{{points: "1@10", origin: 10}, {points: "2@20"}, {points: "3@30", origin: 30}, {points: "4@40", heldBelow: 3}},
			outline{origin: 10, previous: 40, after: 40, heldBelow: 3}},
	} {
		inProcess(t, func(f *fixture) {
			f.draw(c.chains...)
			require.NoError(f, f.w.prepare(f.Context()))
			f.w.intact = false
			_, err := f.w.Save(f.Context())
			require.NoError(f, err, name)
			var want trailer
			c.want.describeFullCopy(&want)
			assert.Equal(f, want.ancestry, f.lastFullCopy().ancestry, name)
			assert.Equal(f, c.want.heldBelow, f.lastFullCopy().heldBelow, name)
		})
	}
}

func TestANewWriterRemovesAnUnfinishedFullCopy(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("1")
		var killed *crashfs.FS
		onCall(f.target, crashfs.Rename, tempName, func(crashfs.Call) { killed = f.target.Everything() })
		f.saveChain("2")
		f.useTarget(killed)
		f.save()
		assert.Len(f, f.chains(), 1)
		assert.Equal(f, "2", f.value(newest, "shop", "tea"))
	})
}

func TestASpotCheckStaysWithinItsBudget(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveChain("precious")
		edit(f, f.target, f.lastFullCopy().path, flipIn("precious"))
		p := f.lastFullCopy()
		check := f.w.spotCheck(f.Context(), f.chains()[0], 2*p.size)
		assert.ErrorIs(f, check(p), kv.ErrCorrupt)
		assert.ErrorIs(f, check(p), kv.ErrCorrupt)
		assert.NoError(f, check(p))
	})
}

func TestAWriterThatLostItsLockActsLikeANewOne(t *testing.T) {
	for name, test := range map[string]func(f *fixture){
		"it saves a point and prunes at once": func(f *fixture) {
			f.w.intact = false
			f.save()
			time.Sleep(f.opts.Keep - 2*time.Second)
			f.save()
			require.Len(f, f.chains(), 2)
			f.loseLock()
			assert.Positive(f, f.save().Bytes)
			assert.Len(f, f.chains(), 1)
		},
		"it retries a full copy at once": func(f *fixture) {
			f.put("shop", "tea", "2")
			f.save()
			time.Sleep(f.opts.Keep)
			rejectCalls(f.target, crashfs.MakeDir, chainSuffix, syscall.ENOSPC)
			require.ErrorIs(f, f.save().Warning, syscall.ENOSPC)
			f.target.Before(nil)
			f.loseLock()
			f.save()
			assert.Len(f, f.chains(), 2)
		},
		"it begins an emptied repository again": func(f *fixture) {
			only := f.lastFullCopy().path
			require.NoError(f, f.target.Rename(only, only+".old"))
			f.loseLock()
			at := f.save().Time.UnixNano()
			first := f.lastFullCopy()
			assert.Equal(f, id{1, at}, first.id)
			assert.Equal(f, ancestry{origin: at}, first.ancestry)
			assert.Zero(f, first.age)
		},
		"it holds the points of another database": func(f *fixture) {
			f.removeChain(f.chains()[0])
			f.draw(outline{points: "1@10", db: newestRevisions{"other": 1}})
			f.loseLock()
			assert.ErrorIs(f, f.save().Warning, ErrReplaced)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				f.saveChain("1")
				test(f)
			})
		})
	}
}
