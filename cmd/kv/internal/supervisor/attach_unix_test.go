//go:build unix

package supervisor

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// startWaiting returns a launcher whose supervisor waits for the lease. Its command creates "ran".
func (s *sandbox) startWaiting() *exec.Cmd {
	touch(s.path(heldFile))
	launcher := s.start("echo > ran")
	s.awaitFile(waitingFile)
	return launcher
}

func TestCommandWaitsForTheLease(t *testing.T) {
	s := newSandbox(t)
	launcher := s.startWaiting()
	require.NoFileExists(t, s.path("ran"))
	require.NoError(t, os.Remove(s.path(heldFile)))
	require.Zero(t, s.wait(launcher))
	require.FileExists(t, s.path("ran"))
}

// A shell aborts its script only if the child dies of the signal. After SIGKILL, the supervisor
// exits by itself.
func TestWaitingLauncherDiesOfSignals(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGKILL} {
		t.Run(sig.String(), func(t *testing.T) {
			s := newSandbox(t)
			launcher := s.startWaiting()
			require.NoError(t, launcher.Process.Signal(sig))
			s.wait(launcher)
			require.Equal(t, sig, launcher.ProcessState.Sys().(syscall.WaitStatus).Signal())
			s.requireNoProcesses()
			require.NoFileExists(t, s.path("ran"))
		})
	}
}
