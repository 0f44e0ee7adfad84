//go:build unix

package supervisor

import (
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// stubbornStep is a script whose running step ignores all terminating signals.
const stubbornStep = `echo $PPID > supervisor; sh -c 'trap "" HUP INT QUIT TERM; echo $$ > step; exec sleep 600'; echo done`

// settledStep is stubbornStep after a signal has made the round trip through the supervisor, which
// has then finished starting the command.
const settledStep = `trap 'seen=1' USR1; kill -USR1 $LAUNCHER; until [ "$seen" ]; do sleep 0.05; done; ` + stubbornStep

func TestExitStatusIsThatOfAShell(t *testing.T) {
	for script, want := range map[string]int{
		"true":          0,
		"exit 5":        5,
		"kill -KILL $$": signalStatus + int(syscall.SIGKILL),
	} {
		t.Run(script, func(t *testing.T) {
			s := newSandbox(t)
			require.Equal(t, want, s.wait(s.start(script)), s.file("stderr"))
		})
	}
}

func TestSignalsAreForwarded(t *testing.T) {
	for name, sig := range map[string]syscall.Signal{
		"HUP": syscall.SIGHUP, "INT": syscall.SIGINT, "QUIT": syscall.SIGQUIT, "TERM": syscall.SIGTERM, "USR1": syscall.SIGUSR1,
	} {
		t.Run(name, func(t *testing.T) {
			if signal.Ignored(sig) && sig == syscall.SIGHUP {
				t.Skip("the tests run under nohup")
			}
			s := newSandbox(t)
			launcher := s.start("ulimit -c 0; trap 'exit 7' " + name + "; echo $$ > shell; while :; do sleep 0.1; done")
			s.pid("shell")
			require.NoError(t, launcher.Process.Signal(sig))
			require.Equal(t, 7, s.wait(launcher), s.file("stderr"))
			require.FileExists(t, s.path(releasedFile))
		})
	}
}

func TestKillAfterGracePeriod(t *testing.T) {
	for name, terminate := range map[string]func(s *sandbox, launcher *exec.Cmd){
		"signal":     func(s *sandbox, launcher *exec.Cmd) { require.NoError(s, launcher.Process.Signal(syscall.SIGTERM)) },
		"revocation": func(s *sandbox, _ *exec.Cmd) { touch(s.path(revokeFile)) },
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t)
			launcher := s.start(stubbornStep, "-grace", "100ms")
			step := s.pid("step")
			terminate(s, launcher)
			require.NotZero(t, s.wait(launcher))
			require.True(t, isReaped(step))
			require.FileExists(t, s.path(releasedFile))
		})
	}
}

func TestDaemonsAreSupervised(t *testing.T) {
	if _, err := exec.LookPath("setsid"); err != nil || runtime.GOOS != "linux" {
		t.Skip("only Linux tracks processes that leave the group")
	}
	s := newSandbox(t)
	launcher := s.start(`(setsid sh -c 'echo $$ > daemon; exec sleep 600' &)`)
	daemon := s.pid("daemon")
	s.awaitFile(lingeringFile)
	require.NoFileExists(t, s.path(releasedFile))
	require.NoError(t, launcher.Process.Signal(syscall.SIGTERM))
	require.Zero(t, s.wait(launcher), "the status of the command")
	require.True(t, isReaped(daemon))
}

func TestDeadSupervisorKillsDescendants(t *testing.T) {
	s := newSandbox(t)
	launcher := s.start(settledStep)
	s.pid("step")
	require.NoError(t, syscall.Kill(s.pid("supervisor"), syscall.SIGKILL))
	require.Equal(t, statusFailed, s.wait(launcher))
	require.Contains(t, s.file("stderr"), "the supervisor died")
	s.requireNoProcesses()
}

func TestKernelKillsDescendantsIfBothDie(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux kills the group")
	}
	s := newSandbox(t)
	launcher := s.start(settledStep)
	s.pid("step")
	require.NoError(t, launcher.Process.Signal(syscall.SIGSTOP)) // so that it cannot clean up
	var status syscall.WaitStatus
	_, err := syscall.Wait4(launcher.Process.Pid, &status, syscall.WUNTRACED, nil)
	require.NoError(t, err)
	require.True(t, status.Stopped())

	require.NoError(t, syscall.Kill(s.pid("supervisor"), syscall.SIGKILL))
	require.NoError(t, launcher.Process.Kill())
	s.wait(launcher)
	s.requireNoProcesses()
}

// A stopped supervisor could not renew the lease.
func TestStoppedSupervisorIsContinued(t *testing.T) {
	s := newSandbox(t)
	require.Equal(t, 5, s.wait(s.start("kill -STOP $PPID; exit 5")))
}

func TestProgramsAreFoundLikeExecvp(t *testing.T) {
	s := newSandbox(t)
	for _, line := range []string{
		`supervise ./plain one`,
		`PATH=.:$PATH supervise plain one`,
		`supervise=$(command -v supervise); unset PATH; "$supervise" echo got one`,
	} {
		// The shell writes the script, because a concurrent fork of this process could keep it open.
		out, err := s.command("sh", "-c", `echo 'echo got $1' > plain; chmod +x plain; `+line).CombinedOutput()
		require.NoError(t, err, string(out))
		require.Equal(t, "got one\n", string(out))
	}
}
