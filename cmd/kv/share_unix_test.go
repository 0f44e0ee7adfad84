//go:build unix

package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/natskv"
)

// The programs of the tests in this file, which run in processes of their own.
func init() {
	clitest.Helpers["knock"] = knockMain
	clitest.Helpers["stalling"] = stallingMain
}

// knockMain connects to the socket in KV_DIR without the checks of the command.
func knockMain() {
	clitest.Check(os.Chdir(os.Getenv("KV_DIR")))
	conn, err := net.Dial("unix", ".share.sock")
	clitest.Check(err)
	clitest.Check(conn.Close())
}

// stallingMain shares KV_DIR, and prints a line when it is ready and when a write has stalled.
func stallingMain() {
	disk := newStallingDisk()
	db, err := kv.Open(os.Getenv("KV_DIR"), kv.FileSystem(disk))
	clitest.Check(err)
	_, err = natskv.Share(db)
	clitest.Check(err)
	disk.armed.Store(true)
	fmt.Println("ready")
	go func() {
		<-disk.stalled
		fmt.Println("stalled")
	}()
	_, _ = io.Copy(io.Discard, os.Stdin)
}

// startUntilLine starts a program, waits for its first line of output, and kills it after the test.
func startUntilLine(t *testing.T, cmd *exec.Cmd) *bufio.Reader {
	t.Helper()
	_, err := cmd.StdinPipe()
	require.NoError(t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	lines := bufio.NewReader(out)
	line, err := lines.ReadString('\n')
	require.NoError(t, err)
	require.Regexp(t, "^(ready|Listening)", line)
	return lines
}

func TestServiceIsKilledDuringAWrite(t *testing.T) {
	t.Parallel()
	s := &clitest.Service{Dir: filepath.Join(t.TempDir(), "buckets")}
	clitest.Done(t, s.Dir, "", "add", "B")
	holder := exec.Command("stalling")
	holder.Env = append(os.Environ(), "KV_DIR="+s.Dir)
	lines := startUntilLine(t, holder)
	put := startBeside(t.Context(), s, strings.NewReader(""), "put", "B", "a", "stall")
	_, err := lines.ReadString('\n')
	require.NoError(t, err)
	require.NoError(t, holder.Process.Kill())
	r := <-put
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Regexp(t, "^Error: outcome unknown: .* may or may not have been made\nCheck the bucket", r.Err)

	// The stale socket is in nobody's way.
	require.FileExists(t, filepath.Join(s.Dir, ".share.sock"))
	clitest.Done(t, s.Dir, "", "put", "B", "a", "1", "--wait", "1m")
	clitest.Done(t, s.Dir, "", "verify")
	clitest.Serve(t, s.Dir)
	clitest.Done(t, s.Dir, "", "put", "B", "a", "2")
}

// Only users who may write the directory get in, whatever the umask and the token of the server.
func TestSharedWithUsers(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root can act as other users")
	}
	t.Parallel()
	const group = 2345
	owner := &syscall.Credential{Uid: 1234, Gid: group}
	users := map[string]*syscall.Credential{
		"root": {}, "owner": owner,
		"member":   {Uid: 3456, Gid: 3456, Groups: []uint32{group}},
		"stranger": {Uid: 4567, Gid: 4567},
	}
	program := clitest.ProgramForAll(t)
	base := filepath.Dir(program)
	require.NoError(t, os.Link(program, filepath.Join(base, "knock")))

	for _, c := range []struct {
		name, mode, server, admitted string
	}{
		{"private", "go=", "owner", "root owner"},
		{"private, served by root", "go=", "root", "root owner"},
		{"readable", "go=rX", "owner", "root owner"},
		{"writable by the group", "g=rwX,o=rX", "owner", "root owner member"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(base, c.server+c.mode)
			as := func(user, script string) *exec.Cmd {
				cmd := exec.Command("/bin/sh", "-c", script)
				cmd.Dir = base
				cmd.Env = []string{"KV_DIR=" + dir, "GORACE=atexit_sleep_ms=0", "PATH=" + base + ":" + os.Getenv("PATH")}
				cmd.SysProcAttr = &syscall.SysProcAttr{Credential: users[user]}
				return cmd
			}
			if err := as("stranger", "ls").Run(); errors.Is(err, fs.ErrPermission) {
				t.Skip("other users cannot reach", base)
			}
			clitest.Done(t, dir, "", "add", "B")
			out, err := as("root", fmt.Sprintf(`chown -R %d:%d "$KV_DIR" && chmod -R %s "$KV_DIR"`, owner.Uid, group, c.mode)).CombinedOutput()
			require.NoError(t, err, "%s", out)
			startUntilLine(t, as(c.server, "umask 0 && exec kv serve --listen 127.0.0.1:0 --auth secret"))

			for user := range users {
				for _, script := range []string{"knock", "kv put B " + user + " 1 --wait 0"} {
					out, err := as(user, script).CombinedOutput()
					if strings.Contains(c.admitted, user) {
						require.NoError(t, err, "%s: %s: %s", user, script, out)
						continue
					}
					require.Error(t, err, "%s: %s", user, script)
					require.Contains(t, string(out), "permission denied")
				}
			}
			require.ElementsMatch(t, strings.Fields(c.admitted), strings.Fields(clitest.Done(t, dir, "", "ls", "B")))
		})
	}
}
