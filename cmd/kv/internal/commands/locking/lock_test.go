//go:build unix

package locking

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/creack/pty"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// A lockTest is a directory with the bucket B, and a working directory for scripts.
type lockTest struct {
	*testing.T
	work, buckets string
	// Every process of the test inherits the write end of this pipe, so the read end reports EOF
	// once all of them have exited, whoever their parents are by then.
	exited, alive *os.File
}

// aliveDescriptor is the number of lockTest.alive in processes. Scripts use lower ones.
const aliveDescriptor = 9

// renewedTTL is for tests that wait for a renewal, which starts after a third of the TTL and has
// five twelfths of it to finish.
const renewedTTL = "20s"

func newLockTest(t *testing.T) lockTest {
	handleInterrupts()
	t.Parallel()
	l := lockTest{T: t, work: t.TempDir(), buckets: filepath.Join(t.TempDir(), "buckets")}
	clitest.Done(t, l.buckets, "", "add", "B")
	var err error
	l.exited, l.alive, err = os.Pipe()
	require.NoError(t, err)
	t.Cleanup(l.awaitProcesses)
	return l
}

// awaitProcesses waits until no process can write to the directories of the test. A supervisor
// outlives a killed launcher, and closes the directory after its release has become visible.
func (l lockTest) awaitProcesses() {
	defer l.exited.Close()
	require.NoError(l, l.alive.Close())
	require.NoError(l, l.exited.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err := io.ReadAll(l.exited)
	require.NoError(l, err, "a process outlives the test")
}

func (l lockTest) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	cmd.Dir = l.work
	cmd.ExtraFiles = append(make([]*os.File, aliveDescriptor-syscall.Stderr-1), l.alive)
	cmd.Env = append(os.Environ(), "KV_DIR="+l.buckets, "KV_SERVER=", "GORACE=atexit_sleep_ms=0", "ENV=", "PS1=ready> ")
	return cmd
}

// start runs a script under the lock, in a session without a terminal. Its errors go to "stderr".
func (l lockTest) start(script string, flags ...string) *exec.Cmd {
	args := append([]string{"lock", "B", "job", "--wait", "1m"}, flags...)
	cmd := l.command("kv", append(args, "--", "sh", "-c", script)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	stderr, err := os.Create(filepath.Join(l.work, "stderr"))
	require.NoError(l, err)
	defer stderr.Close()
	cmd.Stderr = stderr
	require.NoError(l, cmd.Start())
	l.Cleanup(func() { _ = cmd.Process.Kill() })
	return cmd
}

func (l lockTest) eventually(what string, condition func() bool) {
	l.Helper()
	require.Eventually(l, condition, time.Minute, 20*time.Millisecond, what)
}

func (l lockTest) file(name string) string {
	data, _ := os.ReadFile(filepath.Join(l.work, name))
	return string(data)
}

// pid waits for a script to write a process ID to a file.
func (l lockTest) pid(name string) int {
	l.Helper()
	l.eventually(name+" is written", func() bool { return strings.HasSuffix(l.file(name), "\n") })
	pid, err := strconv.Atoi(strings.TrimSpace(l.file(name)))
	require.NoError(l, err)
	return pid
}

// holder returns the key of the lock as JSON, or "" if the lock is free.
func (l lockTest) holder() string {
	return clitest.RunIn(l.T, l.buckets, "", "get", "B", "job", "--json").Out
}

// awaitRenewal waits until the key has a new revision.
func (l lockTest) awaitRenewal() {
	l.Helper()
	before := l.holder()
	require.NotEmpty(l, before)
	l.eventually("the lock is renewed", func() bool {
		now := l.holder()
		return now != "" && now != before
	})
}

// processState returns the state letter of a process, or 'Z' if it is gone.
func processState(pid int) byte {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	state := stat[bytes.LastIndexByte(stat, ')')+1:]
	if runtime.GOOS != "linux" {
		state, err = exec.Command("ps", "-o", "stat=", "-p", strconv.Itoa(pid)).Output()
	}
	state = bytes.TrimSpace(state)
	if err != nil || len(state) == 0 {
		return 'Z'
	}
	return state[0]
}

func isGone(pid int) bool { return processState(pid) == 'Z' }

func isStopped(pid int) bool { return processState(pid) == 'T' }

func waitStatus(t *testing.T, cmd *exec.Cmd) int {
	if err := cmd.Wait(); err != nil {
		_, exited := errors.AsType[*exec.ExitError](err)
		require.True(t, exited, err)
	}
	return cmd.ProcessState.ExitCode()
}

// stubbornStep is a script whose running step ignores all terminating signals.
const stubbornStep = `sh -c 'trap "" HUP INT QUIT TERM; echo $$ > step; exec sleep 600'; echo done`

func TestLockIsRenewedUntilDescendantsExit(t *testing.T) {
	l := newLockTest(t)
	cmd := l.start(stubbornStep, "--ttl", renewedTTL, "--grace", "5m")
	step := l.pid("step")
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	l.eventually("the wait is reported", func() bool { return strings.Contains(l.file("stderr"), "the lock is held until") })
	l.awaitRenewal()
	require.NoError(t, syscall.Kill(step, syscall.SIGKILL))
	require.Equal(t, 128+int(syscall.SIGTERM), waitStatus(t, cmd))
	require.Empty(t, l.holder())
}

func TestLockKillsAfterGracePeriod(t *testing.T) {
	l := newLockTest(t)
	cmd := l.start(stubbornStep, "--grace", "100ms")
	step := l.pid("step")
	require.NoError(t, cmd.Process.Signal(syscall.SIGTERM))
	require.NotZero(t, waitStatus(t, cmd))
	require.True(t, isGone(step))
	require.Empty(t, l.holder())
}

func TestLostLockKillsDescendants(t *testing.T) {
	l := newLockTest(t)
	cmd := l.start(stubbornStep, "--ttl", renewedTTL, "--grace", "5m")
	step := l.pid("step")
	clitest.Done(t, l.buckets, "", "put", "B", "job", "stolen", "--wait", "1m")
	require.NotZero(t, waitStatus(t, cmd))
	require.True(t, isGone(step))
	require.Contains(t, l.file("stderr"), "the lock was lost")
	require.Contains(t, l.holder(), "stolen")
}

// The TTL is an hour, so only an explicit release frees the lock.
func TestKilledLockKillsDescendants(t *testing.T) {
	l := newLockTest(t)
	cmd := l.start(stubbornStep, "--ttl", "1h")
	step := l.pid("step")
	require.NoError(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL))
	waitStatus(t, cmd)
	l.eventually("the lock is released", func() bool { return l.holder() == "" })
	require.True(t, isGone(step))
}

func TestStoppedLockIsRenewed(t *testing.T) {
	l := newLockTest(t)
	cmd := l.start(stubbornStep, "--ttl", renewedTTL)
	l.pid("step")
	require.NoError(t, cmd.Process.Signal(syscall.SIGSTOP))
	l.awaitRenewal()
	require.NoError(t, cmd.Process.Kill())
	waitStatus(t, cmd)
	l.eventually("the lock is released", func() bool { return l.holder() == "" })
}

func TestLockPassesFilesAndNests(t *testing.T) {
	l := newLockTest(t)
	script := `echo in | kv lock B a --wait 1m -- kv lock B b --wait 1m -- sh -c 'cat >&3; env | grep KV_LOCK >&3; exit 5' 3> out`
	cmd := l.command("sh", "-c", script)
	require.NoError(t, cmd.Start())
	require.Equal(t, 5, waitStatus(t, cmd))
	require.Equal(t, "in\n", l.file("out"))
}

// A lock never relies on a longer TTL than the bucket applies.
func TestLockAdaptsTTL(t *testing.T) {
	l := newLockTest(t)
	url, _ := clitest.Serve(t, filepath.Join(t.TempDir(), "served"))
	for bucket, c := range map[string]struct{ config, ttl, note string }{
		"Raised":  {"--history 5 --marker-ttl 1m", "20s", "the server raises the TTL from 20s to 1m0s"},
		"Seconds": {"--marker-ttl 1s", "20500ms", "the server lowers the TTL from 20.5s to 20s"},
		"Limited": {"--marker-ttl 1s --ttl 20s", "1h", "the TTL of the lock is 20s"},
	} {
		require.Zero(t, clitest.RunOn(t, url, "", append([]string{"add", bucket}, strings.Fields(c.config)...)...).Status)
		out, err := l.command("kv", "--server", url, "lock", bucket, "job", "--ttl", c.ttl, "--", "true").CombinedOutput()
		require.NoError(t, err, string(out))
		require.Contains(t, string(out), c.note)
		require.Equal(t, 1, strings.Count(string(out), "Note:"), string(out))
	}
}

// A terminalSession is a program on a pseudo-terminal.
type terminalSession struct {
	lockTest
	tty    *os.File
	mu     sync.Mutex
	output string // since the last match
}

func (l lockTest) onTerminal(name string, args ...string) *terminalSession {
	cmd := l.command(name, args...)
	tty, err := pty.Start(cmd)
	require.NoError(l, err)
	s := &terminalSession{lockTest: l, tty: tty}
	go func() {
		buffer := make([]byte, 4096)
		for {
			n, err := tty.Read(buffer)
			s.mu.Lock()
			s.output += string(buffer[:n])
			s.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	l.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = tty.Close()
		_ = cmd.Wait()
	})
	return s
}

func (s *terminalSession) send(text string) {
	_, err := s.tty.WriteString(text)
	require.NoError(s, err)
}

func (s *terminalSession) expect(text string) {
	s.Helper()
	require.EventuallyWithT(s, func(t *assert.CollectT) {
		s.mu.Lock()
		defer s.mu.Unlock()
		_, after, found := strings.Cut(s.output, text)
		require.True(t, found, "no %q in %q", text, s.output)
		s.output = after
	}, time.Minute, 20*time.Millisecond)
}

const (
	ctrlC = "\x03"
	ctrlZ = "\x1a"
	// echoLines is an interactive command.
	echoLines = `sh -c 'echo $$ > shell; while read line; do echo "got $line"; done'`
	// lockPrefix runs a command under the lock.
	lockPrefix = "kv lock B job --ttl " + renewedTTL + " --wait 1m -- "
)

func TestLockInTerminal(t *testing.T) {
	for name, line := range map[string]string{
		"job":      lockPrefix + echoLines,
		"pipeline": lockPrefix + echoLines + " | cat",
		"script":   "sh script",
	} {
		t.Run(name, func(t *testing.T) {
			l := newLockTest(t)
			script := lockPrefix + echoLines + "\necho continued > continued\n"
			require.NoError(t, os.WriteFile(filepath.Join(l.work, "script"), []byte(script), 0o666))
			s := l.onTerminal("sh", "-i")
			s.expect("ready> ")
			s.send(line + "\n")
			shell := l.pid("shell")
			s.send("one\n")
			s.expect("got one")

			s.send(ctrlZ)
			s.expect("ready> ")
			require.True(t, isStopped(shell))
			l.awaitRenewal()
			s.send("fg\n")
			l.eventually("the command continues", func() bool { return !isStopped(shell) })
			s.send("two\n")
			s.expect("got two")

			s.send(ctrlC)
			s.expect("ready> ")
			l.eventually("the lock is released", func() bool { return l.holder() == "" })
			require.True(t, isGone(shell))
			require.Empty(t, l.file("continued"))
		})
	}
}

// A command that never reads the terminal gets Ctrl-Z and Ctrl-C through the launcher.
func TestLockRelaysKeys(t *testing.T) {
	l := newLockTest(t)
	s := l.onTerminal("sh", "-i")
	s.expect("ready> ")
	s.send(lockPrefix + "sh -c 'echo $$ > shell; exec sleep 600' > log\n")
	shell := l.pid("shell")
	s.send(ctrlZ)
	s.expect("ready> ")
	require.True(t, isStopped(shell))
	s.send("fg\n")
	l.eventually("the command continues", func() bool { return !isStopped(shell) })
	s.send(ctrlC)
	s.expect("ready> ")
	s.send("echo status $?\n")
	s.expect("status 130")
	require.Empty(t, l.holder())
}

// Without a shell, as with "ssh -t", Ctrl-Z is ignored. A script gets the terminal back afterwards.
func TestLockWithoutJobControl(t *testing.T) {
	l := newLockTest(t)
	s := l.onTerminal("sh", "-c", lockPrefix+echoLines+`; echo finished; read line; echo "then $line"`)
	l.pid("shell")
	s.send("one\n")
	s.expect("got one")
	s.send(ctrlZ + "two\n")
	s.expect("got two")
	s.send("\x04") // end of input
	s.expect("finished")
	s.send("three\n")
	s.expect("then three")
}
