package repository

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store/filestore/vfs"
)

func TestANameHasOneSpelling(t *testing.T) {
	for name, want := range map[string]bool{
		"000000000001-20000101-000001.000000000.point":     true,
		"1000000000000-20000101-000001.000000000.point":    true,
		"1-20000101-000001.000000000.point":                false,
		"000000000001-20000101-000001,000000000.point":     false,
		"000000000001-99990101-000001.000000000.point":     false,
		"000000000001-20000101-000001.000000000":           false,
		"000000000001-20000101-000001.000000000.point.bak": false,
	} {
		_, ok := parseID(name, pointSuffix)
		assert.Equal(t, want, ok, name)
	}
}

// A scriptedDir returns each of some listings once, and then fails.
type scriptedDir struct {
	vfs.FS
	listings [][]string
}

func (d *scriptedDir) List(string) ([]string, error) {
	if len(d.listings) == 0 {
		return nil, syscall.EIO
	}
	names := d.listings[0]
	d.listings = d.listings[1:]
	return names, nil
}

func TestAChainIsListedAgainOnlyAfterAGap(t *testing.T) {
	p := func(number uint64) string { return id{number: number}.name(pointSuffix) }
	for name, c := range map[string]struct {
		listings [][]string
		want     []uint64
		err      error
	}{
		"any order":                   {listings: [][]string{{p(3), p(1), tempName, p(2)}}, want: []uint64{1, 2, 3}},
		"a concurrent writer":         {listings: [][]string{{p(1), p(3)}, {p(1), p(2), p(3), p(5)}}, want: []uint64{1, 2, 3}},
		"a lost point":                {listings: [][]string{{p(1), p(3)}, {p(1), p(3)}}, want: []uint64{1, 3}},
		"a failed second listing":     {listings: [][]string{{p(1), p(3)}}, err: syscall.EIO},
		"pruned":                      {listings: [][]string{{p(2), prunedName}}},
		"pruned during the listing":   {listings: [][]string{{p(2)}, {p(2), prunedName}}},
		"pruned and then copied back": {listings: [][]string{{p(1), p(2), prunedName}}, want: []uint64{1, 2}},
	} {
		points, err := chainIn(&scriptedDir{listings: c.listings}, repoDir, id{number: 1}).points()
		assert.ErrorIs(t, err, c.err, name)
		var numbers []uint64
		for _, e := range points {
			numbers = append(numbers, e.number)
		}
		assert.Equal(t, c.want, numbers, name)
	}
}

func TestChainsAreOrderedByNumberNotByName(t *testing.T) {
	s := newSketch(t)
	s.last.number = 1e12 - 2 // the second chain has one more digit
	first := s.full(1)
	second := s.full(2)
	chains, err := findChains(s.disk, repoDir)
	require.NoError(t, err)
	require.Len(t, chains, 2)
	require.Equal(t, []id{first.id, second.id}, []id{chains[0].id, chains[1].id})
}

func TestTheErrorsOfARemovalOnWindowsAreRecognized(t *testing.T) {
	const sharingViolation, deletePending = syscall.Errno(32), syscall.Errno(303)
	for err, want := range map[error]bool{fs.ErrPermission: true, sharingViolation: true, deletePending: true, fs.ErrNotExist: false} {
		assert.Equal(t, want, isDenied(&fs.PathError{Err: err}), err)
	}
}

// dirWithFiles returns a real directory with empty files, whose paths have slashes.
func dirWithFiles(t *testing.T, paths ...string) string {
	files := fstest.MapFS{}
	for _, name := range paths {
		files[name] = new(fstest.MapFile)
	}
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, files))
	return dir
}

func TestADirectoryIsUnusedUntilItsFirstPoint(t *testing.T) {
	first, second := id{number: 1}, id{number: 2}
	for file, want := range map[string]bool{
		lockName:          true,
		tempName:          true,
		"lost+found/file": true,
		"notes.txt":       false,

		path.Join(first.name(chainSuffix), tempName):                true,
		path.Join(first.name(chainSuffix), first.name(pointSuffix)): false,
		path.Join(first.name(chainSuffix), prunedName):              false,
		path.Join(second.name(chainSuffix), tempName):               false,
	} {
		assert.Equal(t, want, IsUnused(dirWithFiles(t, file)), file)
	}
	dir := dirWithFiles(t, "file")
	assert.False(t, IsUnused(filepath.Join(dir, "file")))
	assert.True(t, IsUnused(filepath.Join(dir, "missing")))
}

func TestTimesAscendAlthoughTheClockWasSetBack(t *testing.T) {
	points := []id{{1, unix(20).UnixNano()}, {2, unix(10).UnixNano()}, {3, unix(20).UnixNano()}}
	var paths []string
	for _, p := range points {
		paths = append(paths, path.Join(points[0].name(chainSuffix), p.name(pointSuffix)))
	}
	times, err := Times(t.Context(), dirWithFiles(t, paths...))
	require.NoError(t, err)
	require.Equal(t, []time.Time{unix(10), unix(20)}, times)
}

func TestKeyFileAloneShowsThatAKeyIsNeeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _ := newCustomers(t)
		require.NoError(t, f.target.WriteFile(repoDir+"/0123456789abcdef-0123456789abcdef.key", nil))
		_, err := readChains(f.target, repoDir, nil)
		require.ErrorIs(t, err, kv.ErrEncryptionKey)
	})
}
