package vfs

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// junction creates a junction. Other systems have none, and get an absolute symbolic link.
func junction(t *testing.T, target, name string) {
	t.Helper()
	if runtime.GOOS != "windows" {
		require.NoError(t, os.Symlink(target, name))
		return
	}
	_ = exec.Command("cmd", "/c", "mklink", "/J", name, target).Run() // Lstat tells the result
	if info, err := os.Lstat(name); err != nil || info.Mode()&fs.ModeIrregular == 0 {
		t.Skip("there are no junctions here, as under Wine")
	}
}

func TestFollowJunctions(t *testing.T) {
	root, err := OS{}.Resolve(t.TempDir())
	require.NoError(t, err)
	in := func(name string) string { return filepath.Join(root, name) }
	require.NoError(t, os.MkdirAll(in("disk/data"), 0o700))
	junction(t, in("disk"), in("first"))
	junction(t, in("first/data"), in("second"))
	junction(t, in("missing"), in("dangling"))
	junction(t, in("loop"), in("loop"))
	for path, want := range map[string]string{
		"disk/data":    "disk/data",
		"first":        "disk",
		"first/data":   "disk/data",
		"first/new/db": "disk/new/db",
		"second":       "disk/data",
		"second/db":    "disk/data/db",
	} {
		require.Equal(t, in(want), followJunctions(in(path), maxLinks), path)
		resolved, err := resolveWithJunctions(in(path) + string(filepath.Separator))
		require.NoError(t, err)
		require.Equal(t, in(want), resolved, path)
	}
	for _, path := range []string{"dangling", "loop/db"} {
		require.Equal(t, in(path), followJunctions(in(path), maxLinks))
	}
	require.Equal(t, in("first/data"), followJunctions(in("second"), 1))
}

// Windows leaves a junction by the way it has entered, unlike a symbolic link on other systems.
func TestParentOfJunction(t *testing.T) {
	root, err := OS{}.Resolve(t.TempDir())
	require.NoError(t, err)
	target, name := filepath.Join(root, "disk", "project"), filepath.Join(root, "project")
	require.NoError(t, os.MkdirAll(target, 0o700))
	junction(t, target, name)
	path := name + filepath.FromSlash("/../data")
	require.NoError(t, os.Mkdir(path, 0o700))

	resolved, err := OS{}.Resolve(path)
	require.NoError(t, err)
	require.True(t, leadToSameFile(path, resolved), resolved)
}
