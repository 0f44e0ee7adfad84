//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestSignalStopsTheWaitForTheDirectory(t *testing.T) {
	base := t.TempDir()
	program, dir := filepath.Join(base, "flags"), filepath.Join(base, "data")
	out, err := exec.Command("go", "build", "-o", program, ".").CombinedOutput()
	require.NoError(t, err, "%s", out)
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()

	service := exec.CommandContext(t.Context(), program, "-dir", dir, "-backups", filepath.Join(base, "backups"), "-listen", "127.0.0.1:0")
	service.Stderr = os.Stderr
	require.NoError(t, service.Start())
	time.Sleep(500 * time.Millisecond) // an earlier signal has the same result
	require.NoError(t, service.Process.Signal(syscall.SIGTERM))
	require.Error(t, service.Wait())
	require.Equal(t, syscall.SIGTERM, service.ProcessState.Sys().(syscall.WaitStatus).Signal())
}
