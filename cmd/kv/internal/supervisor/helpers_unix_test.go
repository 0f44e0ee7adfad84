//go:build unix

package supervisor

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/stretchr/testify/require"
)

// The package changes the signal handlers and reaps the children of its process, so the tests run
// it in the program "supervise".
func TestMain(m *testing.M) {
	testscript.Main(m, map[string]func(){"supervise": superviseMain})
}

// Files in the working directory stand in for the lease, and report its use.
const (
	heldFile      = "held"      // the lease cannot be acquired while this file exists
	revokeFile    = "revoke"    // the lease is lost once this file exists
	waitingFile   = "waiting"   // the supervisor has begun to acquire the lease
	lingeringFile = "lingering" // Command.Lingering was called
	releasedFile  = "released"  // Run has returned
)

// statusFailed is the exit status of "supervise" for an error that is no ExitError.
const statusFailed = 99

func superviseMain() {
	grace := flag.Duration("grace", time.Hour, "")
	flag.Parse()
	var err error
	if IsSpawned() {
		err = superviseCommand(*grace, flag.Args())
	} else {
		err = Spawn(os.Args[1:], func() error { return nil })
	}
	if exit, ok := errors.AsType[*ExitError](err); ok {
		os.Exit(exit.Status)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(statusFailed)
	}
}

func superviseCommand(grace time.Duration, args []string) error {
	s, err := Attach()
	if err != nil {
		return err
	}
	err = s.Await(context.Background(), func(ctx context.Context) error {
		touch(waitingFile)
		for exists(heldFile) && ctx.Err() == nil {
			time.Sleep(pollInterval)
		}
		return ctx.Err()
	})
	if err != nil {
		return err
	}
	revoked := make(chan time.Duration, 1)
	go func() {
		for !exists(revokeFile) {
			time.Sleep(pollInterval)
		}
		revoked <- grace
	}()
	defer touch(releasedFile)
	return s.Run(Command{
		Args: args, Env: []string{fmt.Sprint("LAUNCHER=", s.PID())},
		Grace: grace, Revoked: revoked, Lingering: func() { touch(lingeringFile) },
	})
}

// touch creates a file. A test that waits for the file notices a failure.
func touch(name string) { _ = os.WriteFile(name, nil, 0o600) }

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// A sandbox is a working directory for processes, none of which may outlive the test.
type sandbox struct {
	*testing.T
	dir string
	// Every process inherits the write end of this pipe, so the read end reports EOF once all of
	// them have exited, whoever their parents are by then.
	exited, alive *os.File
}

func newSandbox(t *testing.T) *sandbox {
	if signal.Ignored(syscall.SIGINT) { // the tests run in the background; children need the default
		signal.Notify(make(chan os.Signal, 1), syscall.SIGINT)
	}
	t.Parallel()
	s := &sandbox{T: t, dir: t.TempDir()}
	var err error
	s.exited, s.alive, err = os.Pipe()
	require.NoError(t, err)
	t.Cleanup(func() {
		defer s.exited.Close()
		s.requireNoProcesses()
	})
	return s
}

// requireNoProcesses waits until all processes have exited. No more can be started afterwards.
func (s *sandbox) requireNoProcesses() {
	s.Helper()
	_ = s.alive.Close() // it is closed already in a second call
	require.NoError(s, s.exited.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err := io.ReadAll(s.exited)
	require.NoError(s, err, "a process is still running")
}

// command returns a program that runs in a session without a terminal.
func (s *sandbox) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir = s.dir
	cmd.ExtraFiles = []*os.File{s.alive}
	cmd.Env = append(os.Environ(), "GORACE=atexit_sleep_ms=0")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// start supervises a script, and returns the launcher. Its errors go to the file "stderr".
func (s *sandbox) start(script string, flags ...string) *exec.Cmd {
	cmd := s.command("supervise", append(flags, "sh", "-c", script)...)
	stderr, err := os.Create(s.path("stderr"))
	require.NoError(s, err)
	defer stderr.Close()
	cmd.Stderr = stderr
	require.NoError(s, cmd.Start())
	s.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd
}

// wait returns the exit status of a launcher, or -1 if a signal has killed it.
func (s *sandbox) wait(launcher *exec.Cmd) int {
	if err := launcher.Wait(); err != nil {
		require.ErrorAs(s, err, new(*exec.ExitError))
	}
	return launcher.ProcessState.ExitCode()
}

func (s *sandbox) path(name string) string { return filepath.Join(s.dir, name) }

func (s *sandbox) file(name string) string {
	data, _ := os.ReadFile(s.path(name))
	return string(data)
}

func (s *sandbox) eventually(what string, condition func() bool) {
	s.Helper()
	require.Eventually(s, condition, time.Minute, pollInterval, what)
}

func (s *sandbox) awaitFile(name string) {
	s.Helper()
	s.eventually(name+" exists", func() bool { return exists(s.path(name)) })
}

// pid waits for a script to write a process ID to a file.
func (s *sandbox) pid(name string) int {
	s.Helper()
	s.eventually(name+" is written", func() bool { return strings.HasSuffix(s.file(name), "\n") })
	pid, err := strconv.Atoi(strings.TrimSpace(s.file(name)))
	require.NoError(s, err)
	return pid
}

// isReaped reports whether a process has exited, and its parent has waited for it.
func isReaped(pid int) bool { return syscall.Kill(pid, 0) == syscall.ESRCH }
