//go:build unix

package backups

import (
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestBackupFailsWhileItsLinkLeadsElsewhere(t *testing.T) {
	t.Parallel()
	first, second, link, points := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "data"), t.TempDir()
	switchTo := func(dir string) {
		require.NoError(t, os.Symlink(dir, link+".new"))
		require.NoError(t, os.Rename(link+".new", link))
	}
	clitest.Done(t, first, "", "add", "B")
	clitest.Done(t, second, "", "add", "B")
	switchTo(first)
	log, stop := startBackup(t, link, points)
	switchTo(second)
	log.await(t, "now leads to", 1)
	switchTo(first)
	log.await(t, "The backup works again", 1)
	switchTo(second)
	require.Equal(t, cli.StatusFailed, stop())
}

func TestBackupOutlastsTheRemovalOfItsLink(t *testing.T) {
	t.Parallel()
	dir, link, points, restored := t.TempDir(), filepath.Join(t.TempDir(), "data"), t.TempDir(), t.TempDir()
	clitest.Done(t, dir, "", "add", "B")
	require.NoError(t, os.Symlink(dir, link))
	_, stop := startBackup(t, link, points)
	require.NoError(t, os.Remove(link))
	clitest.Done(t, dir, "", "put", "B", "k", "last")
	require.Zero(t, stop())
	clitest.Done(t, restored, "", "restore", points)
	require.Equal(t, "last", clitest.Done(t, restored, "", "get", "B", "k", "--raw"))
}

// A link that is out of reach may not have changed, but one into a private directory has.
func TestBackupWithoutPermissionForItsLink(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can act as other users")
	}
	t.Parallel()
	program := clitest.ProgramForAll(t)
	base, err := filepath.EvalSymlinks(filepath.Dir(program))
	require.NoError(t, err)
	shell := func(script string) {
		cmd := exec.Command("sh", "-ec", script)
		cmd.Dir = base
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	clitest.Done(t, filepath.Join(base, "data"), "", "add", "B")
	shell(`mkdir -p points private/data; mkdir -m 755 links; chmod 700 private; ln -s ../data links/data; ln -s links/data current; chown -R 1234 data points`)

	log := new(sharedLog)
	backup := exec.CommandContext(t.Context(), program, "backup", "points", "--keep", "1h", "--every", "10ms", "--dir", "current")
	backup.Dir = base
	backup.Stderr = log
	backup.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 1234, Gid: 1234}}
	err = backup.Start()
	if errors.Is(err, fs.ErrPermission) {
		t.Skip("other users cannot reach", base)
	}
	require.NoError(t, err)
	t.Cleanup(func() { _ = backup.Wait() }) // the context has killed it
	log.await(t, "Saved the state", 1)

	shell(`ln -sfn ../private/data links/data`)
	log.await(t, "still leads to", 1)
	shell(`chmod 700 links; ln -sfn ../data links/data`)
	log.await(t, "The backup works again", 1)
	require.NoError(t, backup.Process.Signal(syscall.SIGTERM))
	require.NoError(t, backup.Wait())
}

// Each of the buckets has a segment, and each of the points is too large to be cached.
func TestRepositoryWithFewDescriptors(t *testing.T) {
	if runtime.GOOS != "linux" || bits.UintSize < 64 {
		t.Skip("only 64-bit Linux maps files")
	}
	t.Parallel()
	const buckets = 100
	dir, points, restored := t.TempDir(), t.TempDir(), t.TempDir()
	limited := func(args ...string) {
		cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-c", `ulimit -n 64 && exec kv "$@"`, "sh"}, args...)...)
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	require.NoError(t, clitest.WriteTo(dir, func(db *kv.DB) error {
		for i := range buckets {
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: fmt.Sprint("B", i)})
			require.NoError(t, err)
			_, err = b.PutString(t.Context(), "k", strings.Repeat("x", 5000))
			require.NoError(t, err)
			clitest.Done(t, dir, "", "backup", points, "--keep", "1h")
		}
		return nil
	}))
	limited("backup", t.TempDir(), "--keep", "1h", "--dir", dir)
	limited("backup", points, "--keep", "1h", "--dir", dir)
	limited("verify", points)
	limited("restore", points, "--dir", restored)
	require.Len(t, strings.Fields(clitest.Done(t, restored, "", "ls", "--names")), buckets)
}

func TestOperatorLearnsHowToAccessARepository(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can act as other users")
	}
	t.Parallel()
	program := clitest.ProgramForAll(t)
	base := filepath.Dir(program)
	dir, points := filepath.Join(base, "data"), filepath.Join(base, "points")
	clitest.Done(t, dir, "", "add", "B")
	clitest.SavePoint(t, dir, points)
	out, err := exec.Command("sh", "-c", `chown -R 1234:2345 "$0" "$1" && chmod -R g=rwX "$0"`, dir, points).CombinedOutput()
	require.NoError(t, err, "%s", out)

	inPrivateParent := filepath.Join(points, "inner")
	failAsOperator := func(args ...string) string {
		cmd := exec.Command(program, append(args, "--dir", dir)...)
		cmd.Dir = base
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 3456, Gid: 2345}}
		out, err := cmd.CombinedOutput()
		if errors.Is(err, fs.ErrPermission) {
			t.Skip("other users cannot reach", base)
		}
		require.Error(t, err)
		return string(out)
	}
	commands := [][]string{{"revert", "B", "--from", points}, {"verify", points}, {"backup", points, "--keep", "1h"}, {"verify", inPrivateParent}}
	for _, args := range commands {
		require.Regexp(t, `permission denied\n.*private to its owner.*\n.*sudo -u \S+ kv`, failAsOperator(args...))
	}
	require.NotContains(t, failAsOperator("backup", filepath.Join(base, "new"), "--keep", "1h"), "sudo")
}
