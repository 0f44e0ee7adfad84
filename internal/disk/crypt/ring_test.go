package crypt

import (
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const diskRoot = "backups"

func keysOf(list ...Key) Keys { return &UserKeys{list: list, notify: func(Notice) {}} }
func randomKeys() Keys        { return keysOf(randomKey()) }

// A keyedDisk has a repository with nothing but its two key files.
type keyedDisk struct {
	*crashfs.FS
	key   Key
	paths []string // of the key files
}

func newKeyedDisk(t *testing.T) *keyedDisk {
	d := &keyedDisk{FS: crashfs.New(), key: randomKey()}
	require.NoError(t, d.MakeDir(diskRoot))
	require.NoError(t, Own(d.repository(t, d.key), true))
	for _, name := range must(KeyFiles(d.FS, diskRoot)) {
		d.paths = append(d.paths, filepath.Join(diskRoot, name))
	}
	require.Len(t, d.paths, 2)
	return d
}

func (d *keyedDisk) repository(t *testing.T, keys ...Key) vfs.FS {
	fsys, err := Repository(d.FS, diskRoot, keysOf(keys...), false)
	require.NoError(t, err)
	return fsys
}

// failEach makes all calls of a kind fail.
func (d *keyedDisk) failEach(kind crashfs.Kind, err error) {
	d.Before(func(c crashfs.Call) {
		if c.Kind == kind {
			d.Fail(c.N, err)
		}
	})
}

func TestIsKeyFile(t *testing.T) {
	for name, want := range map[string]bool{
		"0123456789abcdef-0123456789abcdef.key":           true,
		"0123456789abcdef-0123456789abcdef.copy.key":      true,
		"0123456789abcdef-0123456789abcdef.key.bak":       false,
		"0123456789abcdef_0123456789abcdef.key":           false,
		"0123456789abcdef-0123456x89abcdef.key":           false,
		"0123456789abcdef-0123456789abcdef.ring.key":      true,
		"0123456789abcdef-0123456789abcdef.ring.copy.key": true,
		"0123456789abcdef-0123456789abcdef.ring":          false,
		"server.key":                                      false,
	} {
		require.Equal(t, want, IsKeyFile(name), name)
	}
}

func TestFullDiskExcusesOnlyTheCopyOfAKeyFile(t *testing.T) {
	for name, c := range map[string]struct {
		removed int // key files
		changes bool
		want    error
	}{
		"one file is missing":             {removed: 1},
		"both are missing":                {removed: 2, want: syscall.ENOSPC},
		"the previous key still has some": {removed: 1, changes: true, want: syscall.ENOSPC},
	} {
		d := newKeyedDisk(t)
		fsys := d.repository(t, d.key)
		if c.changes {
			wrapped := must(d.ReadFile(d.paths[0]))
			next := randomKey()
			fsys = d.repository(t, next, d.key)
			require.NoError(t, Own(d.repository(t, next, d.key), false))
			previous := d.paths[0]
			d.paths[0] = filepath.Join(diskRoot, must(KeyFiles(d.FS, diskRoot))[0])
			require.NoError(t, d.WriteFile(previous, wrapped))
		}
		for _, path := range d.paths[:c.removed] {
			require.NoError(t, d.Remove(path))
		}
		d.failEach(crashfs.WriteAt, syscall.ENOSPC)
		require.NoError(t, Own(fsys, false), name)
		require.ErrorIs(t, ringOf(fsys).ownIfPending(), c.want, name)
		require.Empty(t, d.Unclosed(), name)
	}
}

func TestOnlyANewDirectoryNeedsItsSyncOnAFullDisk(t *testing.T) {
	d := newKeyedDisk(t)
	fsys := d.repository(t, d.key)
	d.failEach(crashfs.SyncDir, syscall.ENOSPC)
	require.NoError(t, Own(fsys, false))
	require.ErrorIs(t, Own(fsys, true), syscall.ENOSPC)
	d.failEach(crashfs.SyncDir, syscall.EIO)
	require.ErrorIs(t, Own(fsys, false), syscall.EIO)
}

func TestFailedCreationLeavesNoFile(t *testing.T) {
	d := newKeyedDisk(t)
	fsys, before := d.repository(t, d.key), d.Files()
	d.failEach(crashfs.WriteAt, syscall.EIO)
	_, err := fsys.Create(filepath.Join(diskRoot, "point"))
	require.ErrorIs(t, err, syscall.EIO)
	require.Empty(t, d.Unclosed())
	require.Equal(t, before, d.Files())
}

func TestKeyFilesAreReadAgainIfOneDisappears(t *testing.T) {
	d := newKeyedDisk(t)
	fsys := d.repository(t, d.key)
	d.Before(func(c crashfs.Call) {
		if c.Kind == crashfs.Open {
			d.Before(nil)
			d.Fail(c.N, syscall.ENOENT)
		}
	})
	damage, err := CheckKeyFiles(fsys)
	require.NoError(t, err)
	require.Empty(t, damage)
}

func TestMissingDataKeyIsExplained(t *testing.T) {
	d := newKeyedDisk(t)
	id := dataID(filepath.Base(d.paths[0]))
	find := func(id string, key Key) error {
		_, err := newRing(d.FS, diskRoot, keysOf(key), ofRepository).find(id, "point")
		return err
	}
	require.NoError(t, find(id, d.key))
	require.ErrorContains(t, find(id, randomKey()), "point is encrypted with another key")
	require.ErrorIs(t, find(randomKey().id(), randomKey()), store.ErrCorrupt)
	d.failEach(crashfs.ReadAt, syscall.EIO)
	require.ErrorIs(t, find(id, d.key), syscall.EIO)
}

func TestKeyFilesOfAnotherDataKeyStay(t *testing.T) {
	d, other := newKeyedDisk(t), newKeyedDisk(t)
	for _, path := range other.paths {
		require.NoError(t, d.WriteFile(path, must(other.ReadFile(path))))
	}
	before := d.Files()
	require.NoError(t, Own(d.repository(t, d.key), false))
	require.Equal(t, before, d.Files())
	damage, err := CheckKeyFiles(d.repository(t, d.key))
	require.NoError(t, err)
	require.Empty(t, damage)
}

func TestNoDataKeyReplacesALostOne(t *testing.T) {
	d := newKeyedDisk(t)
	for _, path := range d.paths {
		require.NoError(t, d.Remove(path))
	}
	fsys := d.repository(t, d.key)
	require.ErrorIs(t, Own(fsys, false), ErrLostKey)
	_, err := fsys.Create(filepath.Join(diskRoot, "point"))
	require.ErrorIs(t, err, ErrLostKey)
	require.Empty(t, d.Files())
}

func TestUnreadableKeyFilesAreNotLost(t *testing.T) {
	d := newKeyedDisk(t)
	d.failEach(crashfs.Open, syscall.EACCES)
	_, err := Repository(d.FS, diskRoot, keysOf(d.key), true)
	require.ErrorIs(t, err, syscall.EACCES)
}

func TestKeyIsACopyOfItsSecret(t *testing.T) {
	secret := randomBytes(KeyLen)
	key := newKey(secret)
	id := key.id()
	clear(secret)
	require.Equal(t, id, key.id())
}

func TestBelowReturnsTheDisk(t *testing.T) {
	d := newKeyedDisk(t)
	require.Same(t, d.FS, Below(d.repository(t, d.key)))
	require.Same(t, d.FS, Below(d.FS))
}

func TestChangeOfARepositoryIsAtomic(t *testing.T) {
	d, next := newKeyedDisk(t), randomKey()
	require.NoError(t, vfs.SyncDir(d.FS, "."))
	opens := func(image *crashfs.FS, key Key) bool {
		fsys, err := Repository(image, diskRoot, keysOf(key), true)
		return err == nil && Own(fsys, false) == nil
	}
	d.Before(func(c crashfs.Call) {
		for _, image := range []func() *crashfs.FS{d.Strict, d.Everything} {
			require.NotEqual(t, opens(image(), d.key), opens(image(), next), "exactly one key admits a writer before %v", c)
		}
	})
	require.NoError(t, Own(d.repository(t, next, d.key), false))
	require.True(t, opens(d.Strict(), next))
}

func TestMergedRepositoriesKeepTheirDataKeysInAChange(t *testing.T) {
	d, other := newKeyedDisk(t), newKeyedDisk(t)
	for _, path := range other.paths {
		require.NoError(t, d.WriteFile(path, must(other.ReadFile(path))))
	}
	require.NoError(t, Own(d.repository(t, d.key, other.key), false))
	r := ringOf(d.repository(t, d.key))
	for _, path := range []string{d.paths[0], other.paths[0]} {
		require.NotNil(t, r.known(dataID(filepath.Base(path))))
	}
	require.Equal(t, map[string]bool{other.key.id(): true}, r.retired)
}

func TestAnyChangeOfABundleIsDetected(t *testing.T) {
	b := bundle{user: randomKey(), data: []Key{randomKey(), randomKey()}, retired: []string{randomKey().id()}}
	body := b.wrap(ofDirectory)
	body = body[:len(body)-checksumLen]
	for i := range body {
		changed := slices.Clone(body)
		changed[i] ^= 0x80
		for _, forged := range [][]byte{changed, slices.Clone(body[:i])} {
			_, err := keysOf(b.user).unwrap("file", appendChecksum(forged), ofDirectory)
			require.Error(t, err, "byte %d", i)
		}
	}
}

func TestKeyFilesShowNoDamageDuringAChange(t *testing.T) {
	d, next := newKeyedDisk(t), randomKey()
	d.Before(func(c crashfs.Call) {
		for _, keys := range []Keys{keysOf(d.key), keysOf(next, d.key)} {
			damage, err := newRing(d.Everything(), diskRoot, keys, ofRepository).damage()
			require.NoError(t, err)
			require.Empty(t, damage, "before %v", c)
		}
	})
	require.NoError(t, Own(d.repository(t, next, d.key), false))
}

func TestKeyIDFollowsAChange(t *testing.T) {
	d, next := newKeyedDisk(t), randomKey()
	wrapped := must(d.ReadFile(d.paths[0]))
	changed := d.repository(t, next, d.key)
	require.NoError(t, Own(changed, false))
	require.Equal(t, next.id(), KeyID(changed))
	for _, name := range must(KeyFiles(d.FS, diskRoot)) {
		require.Contains(t, name, ringSuffix)
	}

	require.NoError(t, d.WriteFile(d.paths[0], wrapped))
	require.Equal(t, next.id(), KeyID(d.repository(t, d.key, next)))
	require.Equal(t, d.key.id(), KeyID(d.repository(t, d.key)), "the user has only the retired key")
	require.Empty(t, KeyID(d.FS))
}

// The key files of another origin were copied into the directory, and the change has not seen them.
func TestKeyIDIsNotThatOfARetiredHead(t *testing.T) {
	retired, next, a, b := randomKey(), randomKey(), randomKey(), randomKey()
	for _, data := range [][2]Key{{a, b}, {b, a}} { // their IDs order the heads
		r := newRing(nil, diskRoot, keysOf(next, retired), ofRepository)
		r.add(bundle{user: retired, data: data[:1]})
		r.add(bundle{user: next, data: data[1:], retired: []string{retired.id()}})
		require.Equal(t, next.id(), KeyID(r))
	}
	require.Empty(t, KeyID(newRing(nil, diskRoot, keysOf(next), ofRepository)), "there is no key file yet")
}

func TestChangeMarksOnlyALockFileThatHasTheMagic(t *testing.T) {
	const rest, corrupt = "the rest", "a first line without the magic\n"
	for before, want := range map[string]string{magic + rest: ringMagic + rest, corrupt: corrupt} {
		disk, path := crashfs.New(), filepath.Join(diskRoot, format.MarkerName)
		require.NoError(t, disk.MakeDir(diskRoot))
		require.NoError(t, disk.WriteFile(path, []byte(before)))
		require.NoError(t, newRing(disk, diskRoot, randomKeys(), ofDirectory).markLockFile())
		require.Equal(t, want, string(must(disk.ReadFile(path))))
	}
}

func TestPendingChangeOutdatesTheFiles(t *testing.T) {
	d := newKeyedDisk(t)
	fsys := d.repository(t, randomKey(), d.key)
	require.False(t, HasEarlierKeys(fsys))
	d.failEach(crashfs.WriteAt, syscall.ENOSPC)
	require.NoError(t, Own(fsys, false))
	require.True(t, HasEarlierKeys(fsys))
	require.Nil(t, ringOf(fsys).currentKey(), "the previous key must encrypt nothing more")
}

func TestChangeThatStaysPendingIsReported(t *testing.T) {
	d, keys := newKeyedDisk(t), keysOf(randomKey())
	var notices []Notice
	keys.list, keys.notify = append(keys.list, d.key), func(n Notice) { notices = append(notices, n) }
	fsys, err := Repository(d.FS, diskRoot, keys, false)
	require.NoError(t, err)
	d.failEach(crashfs.WriteAt, syscall.ENOSPC)
	require.NoError(t, Own(fsys, false))
	require.NoError(t, Complete(fsys, func(work func() error) error { return work() }))
	require.Equal(t, []Notice{{pendingNotice, diskRoot, d.key.id()}}, notices)
}

// After a change, no key file is named after the first data key.
func TestEarlierDataKeyNeedsThePresentKeyAndIsNotLost(t *testing.T) {
	d := newKeyedDisk(t)
	require.NoError(t, Own(d.repository(t, randomKey(), d.key), false))
	_, err := newRing(d.FS, diskRoot, keysOf(d.key), ofRepository).find(dataID(filepath.Base(d.paths[0])), "point")
	require.ErrorIs(t, err, store.ErrEncryptionKey)
}

func TestWhatIsDerivedFromNoKeysIsEmpty(t *testing.T) {
	var none Keys
	require.Empty(t, none.Flag())
	require.Nil(t, none.ForTemporaryDir())
	require.Nil(t, none.Notifying(func(Notice) {}))
}

func TestNoticeReachesEachListener(t *testing.T) {
	var notices []Notice
	listen := func(n Notice) { notices = append(notices, n) }
	keys, n := randomKeys().Notifying(listen).Logging(nil).Notifying(listen), Notice{Message: changedNotice}
	keys.notify(n)
	require.Equal(t, []Notice{n, n}, notices)
}
