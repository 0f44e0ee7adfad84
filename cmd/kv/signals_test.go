//go:build unix

package main

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestSignalsLeaveNoTemporaryFile(t *testing.T) {
	t.Parallel()
	if signal.Ignored(syscall.SIGHUP) { // under nohup
		survive(syscall.SIGHUP) // children then start with the default action
	}
	dir, b := openB(t, kv.Config{})
	_, err := b.Put(t.Context(), "k", make([]byte, 1<<20))
	require.NoError(t, err)
	archive := []byte(done(t, dir, "", "backup", "-"))
	for sig, status := range map[syscall.Signal]int{syscall.SIGHUP: statusFailed, syscall.SIGKILL: -1} {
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
		require.True(t, isEmptyDirectory(temporary), sig)
	}
}
