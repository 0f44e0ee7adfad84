package bucketdir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store/filestore/vfs"
)

// newPurged returns the directory and the manifest of a bucket that has had 1,000 purges, the latest at time 1000.
func newPurged(t *testing.T) (dir string, m *format.Manifest) {
	dir = filepath.Join(t.TempDir(), "1-shop")
	require.NoError(t, os.Mkdir(dir, 0o700))
	m = &format.Manifest{Bucket: "shop"}
	for i := range int64(1000) {
		m.Purges = append(m.Purges, format.Purge{Key: uint64(i + 1), Created: 1000 - i})
	}
	return dir, m
}

func write(t *testing.T, dir string, m *format.Manifest) {
	require.NoError(t, WriteManifest(vfs.OS{}, dir, m, format.Version, nil))
}

func read(t *testing.T, dir string) *format.Manifest {
	m, err := ReadManifest(vfs.OS{}, dir)
	require.NoError(t, err)
	return m
}

func stat(t *testing.T, name string) os.FileInfo {
	info, err := os.Stat(name)
	require.NoError(t, err)
	return info
}

func TestALongListOfPurgesIsWrittenOnlyWhenItChanges(t *testing.T) {
	dir, m := newPurged(t)
	whole, err := m.Encode() // as an earlier release has stored it
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(ManifestPath(dir), whole, 0o600))
	require.Equal(t, m, read(t, dir))

	write(t, dir, m)
	assert.Less(t, stat(t, ManifestPath(dir)).Size(), int64(200))
	list := filepath.Join(dir, purgesName)
	kept := filepath.Join(t.TempDir(), "link") // keeps the number of the inode from being reused
	require.NoError(t, os.Link(list, kept))
	m.Newest++
	write(t, dir, m)
	_, err = RemoveUnlisted(vfs.OS{}, dir, read(t, dir))
	require.NoError(t, err)
	assert.True(t, os.SameFile(stat(t, kept), stat(t, list)))
	assert.Equal(t, m, read(t, dir))

	m.Purges = m.Purges.Anonymized(map[uint64]bool{7: true})
	write(t, dir, m)
	assert.Equal(t, m, read(t, dir))

	require.NoError(t, MarkDeleted(vfs.OS{}, dir))
	require.NoError(t, Remove(vfs.OS{}, dir))
	assert.NoDirExists(t, dir)
}

func TestAMissingListOfPurgesCountsAsForgotten(t *testing.T) {
	dir, m := newPurged(t)
	write(t, dir, m)
	require.NoError(t, os.Remove(filepath.Join(dir, purgesName)))
	m = read(t, dir)
	assert.EqualValues(t, 1000, m.Purges.ForgottenUpTo())
	write(t, dir, m)
	assert.Equal(t, m, read(t, dir))
}

func TestTheManifestHasThePurgesIfTheirFileCannotBeReplaced(t *testing.T) {
	dir, m := newPurged(t)
	write(t, dir, m)
	require.NoError(t, os.MkdirAll(filepath.Join(dir, tempPurgesName, "obstacle"), 0o700))
	m.Purges = m.Purges.Anonymized(map[uint64]bool{7: true})
	write(t, dir, m)
	assert.Equal(t, m, read(t, dir))
	assert.NoFileExists(t, filepath.Join(dir, purgesName), "it has the hash of a shredded key")
}

func TestPurgesThatAnEarlierReleaseHasAddedJoinTheList(t *testing.T) {
	dir, m := newPurged(t)
	write(t, dir, m)
	added := format.Purges{{Key: 5000, Created: 2000}}
	text, err := (&format.Manifest{Bucket: "shop", Purges: storePurges(vfs.OS{}, dir, m).Purges.With(added)}).Encode()
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(ManifestPath(dir), text, 0o600))
	assert.Equal(t, m.Purges.With(added), read(t, dir).Purges)
}
