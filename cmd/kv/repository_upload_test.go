package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// An uploader runs the rclone commands of the manual, with an encrypted remote in a local directory.
type uploader struct {
	*testing.T
	work             string
	env              []string
	upload, download string
}

func newUploader(t *testing.T) *uploader {
	if _, err := exec.LookPath("rclone"); err != nil {
		t.Skip("rclone is not installed")
	}
	commands := regexp.MustCompile(`rclone (sync|copy) [^&\n]*`).FindAllString(documents(t)["docs/backup.md"], -1)
	require.Len(t, commands, 2)
	u := &uploader{T: t, work: t.TempDir(), upload: commands[0], download: commands[1]}
	u.env = append(os.Environ(), "RCLONE_CONFIG="+filepath.Join(u.work, "rclone.conf"))
	password := u.mustRun("rclone obscure secret")
	u.env = append(u.env, "RCLONE_CONFIG_ENCRYPTED_TYPE=crypt", "RCLONE_CONFIG_ENCRYPTED_REMOTE="+t.TempDir(),
		"RCLONE_CONFIG_ENCRYPTED_PASSWORD="+strings.TrimSpace(password))
	return u
}

func (u *uploader) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(u.Context(), "sh", "-c", line)
	cmd.Dir = u.work
	cmd.Env = u.env
	return cmd
}

func (u *uploader) mustRun(line string) string {
	var log strings.Builder
	cmd := u.command(line)
	cmd.Stderr = &log
	out, err := cmd.Output()
	require.NoError(u, err, "%s\n%s", line, &log)
	return string(out)
}

// newestIn downloads a remote, and returns the price in its newest point, or the error.
func (u *uploader) newestIn(remote string) string {
	downloaded, restored := filepath.Join(u.work, "downloaded"), u.TempDir()
	require.NoError(u, os.RemoveAll(downloaded))
	u.mustRun(strings.Replace(u.download, "encrypted:shop", remote, 1))
	if r := clitest.RunIn(u.T, restored, "", "restore", downloaded); r.Status != 0 {
		return r.Err
	}
	return clitest.Done(u.T, restored, "", "get", "shop", "tea", "--raw")
}

func TestDocumentedUpload(t *testing.T) {
	t.Parallel()
	u := newUploader(t)
	dir, points := t.TempDir(), filepath.Join(u.work, "backups")
	save := func(price, keep string) {
		clitest.Done(t, dir, "", "put", "shop", "tea", price)
		clitest.Done(t, dir, "", "backup", points, "--keep", keep)
	}
	clitest.Done(t, dir, "", "add", "shop")
	for _, price := range []string{"old1", "old2", "old3", "old4", "old5"} {
		save(price, "1ms")
	}
	u.mustRun(u.upload)
	require.Equal(t, "old5", u.newestIn("encrypted:shop"))

	// The backup disk is replaced, and the first upload ends in the middle of the second point.
	const limit, large = "100K", 200 << 10
	require.NoError(t, os.RemoveAll(points))
	clitest.Done(t, dir, "", "put", "shop", "tea", "new1")
	clitest.Done(t, dir, "", "backup", points, "--keep", "24h", "--force")
	clitest.Done(t, dir, strings.Repeat("x", large), "put", "shop", "large")
	save("new2", "24h")
	interrupted := u.command(u.upload + " --max-transfer " + limit + " --transfers 1 --check-first --order-by name --retries 1")
	require.Error(t, interrupted.Run())
	require.Equal(t, "new1", u.newestIn("encrypted:shop"))

	u.mustRun(u.upload)
	require.Equal(t, "new2", u.newestIn("encrypted:shop"))
	require.Len(t, clitest.Verified(t, filepath.Join(u.work, "downloaded")).Spans, 1)
	require.Equal(t, "old5", u.newestIn("encrypted:shop-removed"))
}
