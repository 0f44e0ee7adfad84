package vfs_test

import (
	"bufio"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gofrs/flock"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/vfstest"
)

func TestOS(t *testing.T) {
	vfstest.Run(t, func(t testing.TB) (vfs.FS, string) { return vfs.OS{}, t.TempDir() })
}

func TestFreeSpaceIsKnown(t *testing.T) {
	if !slices.Contains([]string{"linux", "darwin", "freebsd", "windows"}, runtime.GOOS) {
		t.Skip("the free space is unknown on this system")
	}
	dir := t.TempDir()
	free, err := vfs.OS{}.Free(dir)
	require.NoError(t, err)
	require.Positive(t, free)
	_, err = vfs.OS{}.Free(filepath.Join(dir, "missing"))
	require.ErrorIs(t, err, fs.ErrNotExist)
}

// lockVariable names the file that a child process of this test locks.
const lockVariable = "VFS_TEST_LOCK"

// TestLockOfAnotherProcess checks that a lock excludes other processes until its owner ends.
func TestLockOfAnotherProcess(t *testing.T) {
	if name := os.Getenv(lockVariable); name != "" {
		lockUntilKilled(t, name)
	}
	name := filepath.Join(t.TempDir(), "lock")
	other := exec.Command(os.Args[0], "-test.run", "^TestLockOfAnotherProcess$")
	other.Env = append(os.Environ(), lockVariable+"="+name)
	_, err := other.StdinPipe() // closed when this process ends, which ends the child
	require.NoError(t, err)
	output, err := other.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, other.Start())
	line, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "locked\n", line)

	_, err = vfs.OS{}.Lock(name)
	require.ErrorIs(t, err, vfs.ErrLocked)
	require.NoError(t, other.Process.Kill())
	require.Error(t, other.Wait(), "the child was killed")

	lock, err := vfs.OS{}.Lock(name)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
}

// lockUntilKilled locks a file, reports it, and waits for input that never comes.
func lockUntilKilled(t *testing.T, name string) {
	lock, err := vfs.OS{}.Lock(name)
	require.NoError(t, err)
	_, err = os.Stdout.WriteString("locked\n")
	require.NoError(t, err)
	_, _ = os.Stdin.Read(make([]byte, 1))
	_ = lock.Close()
	os.Exit(0)
}

// A reader that looks whether a file is locked does not make Lock fail.
func TestLockWaitsForProbe(t *testing.T) {
	name := filepath.Join(t.TempDir(), "lock")
	require.False(t, vfs.OS{}.IsLocked(name))
	require.NoFileExists(t, name)
	synctest.Test(t, func(t *testing.T) {
		probe := flock.New(name)
		require.NoError(t, probe.RLock())
		require.False(t, vfs.OS{}.IsLocked(name), "another reader is no writer")
		time.AfterFunc(100*time.Millisecond, func() { _ = probe.Close() })
		lock, err := vfs.OS{}.Lock(name)
		require.NoError(t, err)
		require.True(t, vfs.OS{}.IsLocked(name))
		require.NoError(t, lock.Close())
	})
}

func TestProbeLockReportsFailure(t *testing.T) {
	dir := t.TempDir()
	_, err := vfs.OS{}.ProbeLock(filepath.Join(dir, "missing"))
	require.ErrorIs(t, err, fs.ErrNotExist)

	_, err = vfs.OS{}.ProbeLock(dir) // not a regular file
	require.Error(t, err)
	require.True(t, vfs.OS{}.IsLocked(dir), "a lock that cannot be probed may be held")
}
