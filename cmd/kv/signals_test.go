//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/task"
)

func TestSignalsLeaveNoTemporaryFile(t *testing.T) {
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) { // under nohup
		task.Survive(syscall.SIGHUP) // children then start with the default action
	}
	dir, b := clitest.OpenB(t, kv.Config{})
	_, err := b.Put(t.Context(), "k", make([]byte, 1<<20))
	require.NoError(t, err)
	archive := []byte(clitest.Done(t, dir, "", "backup", "-"))
	for sig, status := range map[syscall.Signal]int{syscall.SIGHUP: cli.StatusFailed, syscall.SIGKILL: -1} {
		temporary := t.TempDir()
		cmd := exec.Command("kv", "verify", "-")
		cmd.Env = append(os.Environ(), "TMPDIR="+temporary)
		in, err := cmd.StdinPipe()
		require.NoError(t, err)
		require.NoError(t, cmd.Start())
		_, err = in.Write(archive[:len(archive)/2]) // more than a pipe holds
		require.NoError(t, err)
		require.NoError(t, cmd.Process.Signal(sig))
		require.Error(t, cmd.Wait())
		require.Equal(t, status, cmd.ProcessState.ExitCode(), "SIGHUP lets the command clean up")
		left, err := os.ReadDir(temporary)
		require.NoError(t, err)
		require.Empty(t, left, sig)
	}
}

func TestRepeatedHangupEndsABlockedCommand(t *testing.T) {
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) { // under nohup
		task.Survive(syscall.SIGHUP) // children then start with the default action
	}
	dir, b := clitest.OpenB(t, kv.Config{})
	_, err := b.Put(t.Context(), "k", make([]byte, 1<<20)) // more than a pipe holds
	require.NoError(t, err)
	unread, out, err := os.Pipe()
	require.NoError(t, err)
	defer unread.Close()
	cmd := exec.CommandContext(t.Context(), "kv", "get", "B", "k", "--raw", "--dir", dir)
	cmd.Stdout = out
	require.NoError(t, cmd.Start())
	require.NoError(t, out.Close())
	_, err = unread.Read(make([]byte, 1))
	require.NoError(t, err)

	go func() { _ = cmd.Wait() }() // a signal fails once that has returned
	require.Eventually(t, func() bool { return cmd.Process.Signal(syscall.SIGHUP) != nil }, clitest.Patience, 100*time.Millisecond)
}
