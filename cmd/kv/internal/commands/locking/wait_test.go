//go:build unix

package locking

import (
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// handleInterrupts gives child processes the default action for SIGINT, even if the tests run as a
// background command.
func handleInterrupts() {
	if signal.Ignored(syscall.SIGINT) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGINT)
	}
}

// A shell aborts its script only if the child dies of the signal.
func TestWaitingLockDiesOfSignals(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		t.Run(sig.String(), func(t *testing.T) {
			l := newLockTest(t)
			clitest.Done(t, l.buckets, "", "create", "B", "job", "other")
			cmd := l.start("echo > ran")
			l.awaitText("waiting for lock job, which is held by other")
			require.NoError(t, cmd.Process.Signal(sig))
			waitStatus(t, cmd)
			require.Equal(t, sig, cmd.ProcessState.Sys().(syscall.WaitStatus).Signal())
			require.Empty(t, l.file("ran"))
		})
	}
}

func TestSuspendedWaiterDoesNotTakeTheLock(t *testing.T) {
	l := newLockTest(t)
	clitest.Done(t, l.buckets, "", "create", "B", "job", "other")
	s := l.onTerminal("sh", "-i")
	s.expect("ready> ")
	s.send(lockPrefix + "sh -c 'echo $$ > shell'\n")
	s.expect("held by other")
	s.send(ctrlZ)
	s.expect("ready> ")
	clitest.Done(t, l.buckets, "", "del", "B", "job", "--force")
	require.NoError(t, l.command("kv", "lock", "B", "job", "--wait", "1m", "--", "sleep", "1").Run())
	require.Empty(t, l.file("shell"))
	s.send("fg\n")
	l.pid("shell")
	s.expect("ready> ")
}

func TestIgnoredSignalsStayIgnored(t *testing.T) {
	names := []string{"INT", "HUP"}
	if runtime.GOOS == "linux" {
		names = append(names, "TSTP")
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			l := newLockTest(t)
			// With a grace period of 0, a signal that kv handles would kill the command at once.
			script := `kill -NAME $$ $PPID $(kv get B job --raw | cut -d' ' -f2); kv get B job > /dev/null; echo survived`
			cmd := l.command("sh", "-c", `trap '' `+name+`; exec kv lock B job --grace 0s -- sh -c "$0"`, strings.Replace(script, "NAME", name, 1))
			out, err := cmd.CombinedOutput()
			require.NoError(t, err, string(out))
			require.Equal(t, "survived\n", string(out))
		})
	}
}

// Two containers can have the same host name and process ID.
func TestLockDoesNotMistakeANamesakeForItself(t *testing.T) {
	s := newServerTest(t, time.Second)
	for _, server := range []string{"", s.link.Address()} {
		script := `export KV_SERVER=$1; kv put B job "$0$$" --ttl 1h 2> /dev/null && exec kv lock B job --try -- true`
		cmd := s.command("sh", "-c", script, strings.TrimSuffix(holderName(0), "0"), server)
		out, _ := cmd.CombinedOutput()
		require.Equal(t, cli.StatusConflict, cmd.ProcessState.ExitCode())
		require.Contains(t, string(out), "is held by "+holderName(cmd.Process.Pid))
	}
}

func TestLockWaitsForTheDirectoryOnlyAsLongAsAsked(t *testing.T) {
	l := newLockTest(t)
	db, err := kv.Open(l.buckets)
	require.NoError(t, err)
	defer db.Close()
	for flags, want := range map[string]string{
		"--wait 300ms":                   "is locked",
		"--wait 1h --acquire-timeout 1s": "was not acquired in 1s",
	} {
		cmd := l.command("sh", "-c", "exec kv lock B job "+flags+" -- true")
		out, _ := cmd.CombinedOutput()
		require.Equal(t, cli.StatusFailed, cmd.ProcessState.ExitCode())
		require.Contains(t, string(out), want)
	}
}

func TestReleasedLockLeavesNothingInADirectory(t *testing.T) {
	l := newLockTest(t)
	clitest.Done(t, l.buckets, "", "edit", "B", "--history", "5", "--marker-ttl", "100ms")
	require.NoError(t, l.command("kv", "lock", "B", "job", "--", "true").Run())
	l.eventually("no marker remains", func() bool {
		return clitest.RunIn(t, l.buckets, "", "history", "B", "job").Status == cli.StatusNotFound
	})
}
