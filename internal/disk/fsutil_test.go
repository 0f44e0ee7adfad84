package disk_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// lowerCaseFS lists names in lower case.
type lowerCaseFS struct{ *crashfs.FS }

func (f lowerCaseFS) List(dir string) ([]string, error) {
	names, err := f.FS.List(dir)
	for i := range names {
		names[i] = strings.ToLower(names[i])
	}
	return names, err
}

func TestListRestoresCase(t *testing.T) {
	disk := crashfs.New()
	require.NoError(t, fsutil.MakeDirs(disk, "db"))
	disk.WriteFile("db/MANIFEST", []byte("x"))
	disk.WriteFile("db/deleted", []byte("another file"))

	names, err := fsutil.List(lowerCaseFS{disk}, "db", "MANIFEST", "DELETED")
	require.NoError(t, err)
	require.Equal(t, []string{"MANIFEST", "deleted"}, names)

	disk.Fail(disk.Calls()+2, syscall.EMFILE) // the Open after the List
	_, err = fsutil.List(lowerCaseFS{disk}, "db", "MANIFEST")
	require.ErrorIs(t, err, syscall.EMFILE, "otherwise the manifest would count as missing")
}
