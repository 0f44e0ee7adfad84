//go:build unix

package supervisor

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// The launcher and the supervisor share a socket. The launcher sends one byte per signal. The
// supervisor sends the command's process group ID, and finishedReport once all processes are gone.
// The end of the stream tells either side that the other has died.
const finishedReport = " finished"

// handoverVariable passes the socket's file descriptor and the caller's state to the supervisor.
const handoverVariable = "KV_LOCK_SUPERVISOR"

// signalStatus is added to the number of a fatal signal to form an exit status.
const signalStatus = 128

var (
	// terminating signals start the grace period.
	terminating = []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM}
	// informing signals are only forwarded.
	informing = []os.Signal{unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGWINCH, unix.SIGTSTP, unix.SIGCONT}
)

// notify returns a channel for signals. Ignored signals stay ignored, so that nohup works.
func notify(signals []os.Signal) chan os.Signal {
	const backlog = 32
	c := make(chan os.Signal, backlog)
	for _, sig := range signals {
		if !signal.Ignored(sig) {
			signal.Notify(c, sig)
		}
	}
	return c
}

// Spawn starts this program again with args, as the supervisor, and relays signals until it exits.
// There, [State] returns state. A nonzero exit status is returned as an [*ExitError]. If SIGINT
// terminated the command, it also terminates the calling process, which makes shells abort loops.
//
// Spawn calls interrupted once it handles signals, and starts nothing if that returns an error.
func Spawn(args []string, state string, interrupted func() error) error {
	signals := notify(slices.Concat(terminating, informing))
	defer signal.Stop(signals)
	if err := interrupted(); err != nil {
		return err
	}
	adoptOrphans()
	pid, socket, err := startSupervisor(args, state)
	if err != nil {
		return fmt.Errorf("start the supervisor: %w", err)
	}
	defer socket.Close()

	sawInterrupt := make(chan bool)
	go func() { sawInterrupt <- relay(signals, socket) }()
	status, err := awaitSupervisor(pid)
	signal.Stop(signals)
	close(signals)
	wasInterrupted := <-sawInterrupt
	if err != nil {
		return fmt.Errorf("wait for the supervisor: %w", err)
	}

	report, _ := io.ReadAll(socket) // unread signals reset the connection after the report
	if status.Signaled() || len(report) > 0 && !strings.HasSuffix(string(report), finishedReport) {
		killAbandoned(string(report))
		return fmt.Errorf("the supervisor died with status %d, so the command was killed", shellStatus(status))
	}
	if wasInterrupted && status.ExitStatus() == signalStatus+int(unix.SIGINT) {
		dieOfInterrupt()
	}
	return exitError(status.ExitStatus())
}

// startSupervisor starts the supervisor in a process group of its own.
func startSupervisor(args []string, state string) (pid int, socket *os.File, err error) {
	path, err := executable()
	if err != nil {
		return 0, nil, err
	}
	// The descriptor is inherited under its own number. ExtraFiles would replace descriptor 3,
	// which the user may have opened for the command.
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		return 0, nil, err
	}
	defer unix.Close(ends[1])
	unix.CloseOnExec(ends[0])
	socket = os.NewFile(uintptr(ends[0]), "supervisor")

	cmd := exec.Command(path, args...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d %s", handoverVariable, ends[1], state))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		socket.Close()
		return 0, nil, err
	}
	return cmd.Process.Pid, socket, nil
}

// relay sends signals to the supervisor, and reports whether SIGINT was among them.
func relay(signals <-chan os.Signal, socket io.Writer) (sawInterrupt bool) {
	for sig := range signals {
		sawInterrupt = sawInterrupt || sig == unix.SIGINT
		_, _ = socket.Write([]byte{byte(sig.(syscall.Signal))}) // fails only if the supervisor is gone
	}
	return sawInterrupt
}

// awaitSupervisor waits for the supervisor to exit. A stopped supervisor cannot renew the lease, so
// it is continued.
func awaitSupervisor(pid int) (unix.WaitStatus, error) {
	for {
		var status unix.WaitStatus
		_, err := unix.Wait4(pid, &status, unix.WUNTRACED, nil)
		switch {
		case err == unix.EINTR:
		case err != nil || status.Exited() || status.Signaled():
			return status, err
		default:
			_ = unix.Kill(pid, unix.SIGCONT)
		}
	}
}

// killAbandoned kills the processes of a supervisor that died after it sent report.
func killAbandoned(report string) {
	var group int
	_, _ = fmt.Sscan(report, &group) // stays 0 if the supervisor died before it reported the group
	gone := make(chan struct{})
	go func() {
		reap(group, func(unix.WaitStatus) {})
		close(gone)
	}()
	for {
		signalAll(group, unix.SIGKILL)
		select {
		case <-time.After(pollInterval):
		case <-gone:
			own, _ := unix.Getpgid(0) // cannot fail for the calling process
			tty := openTerminal()
			tty.reclaim(group, own)
			tty.close()
			return
		}
	}
}

// dieOfInterrupt terminates the process with SIGINT. It returns if the signal is ignored.
func dieOfInterrupt() {
	signal.Reset(unix.SIGINT)
	_ = unix.Kill(os.Getpid(), unix.SIGINT)
	time.Sleep(time.Second) // delivery is asynchronous
}

// shellStatus returns the exit status of a process as a shell reports it.
func shellStatus(status unix.WaitStatus) int {
	if status.Signaled() {
		return signalStatus + int(status.Signal())
	}
	return status.ExitStatus()
}
