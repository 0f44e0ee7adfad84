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

// handoverVariable passes the socket's file descriptor to the supervisor.
const handoverVariable = "KV_LOCK_SUPERVISOR"

// signalStatus is added to the number of a fatal signal to form an exit status.
const signalStatus = 128

// Spawn starts this program again with args, as the supervisor, and relays signals until it exits.
// A nonzero exit status is returned as an [*ExitError]. If SIGINT terminated the command, it also
// terminates the calling process, which makes shells abort scripts. So does a signal that has
// interrupted [Supervisor.Await].
//
// Spawn calls interrupted once it handles signals, and starts nothing if that returns an error.
func Spawn(args []string, interrupted func() error) error {
	signals := notify(slices.Concat(terminating, informing))
	defer signal.Stop(signals)
	if err := interrupted(); err != nil {
		dieOf(unix.SIGINT) // so that a calling script stops
		return err
	}
	adoptOrphans()
	pid, socket, err := startSupervisor(args)
	if err != nil {
		return fmt.Errorf("start the supervisor: %w", err)
	}
	defer socket.Close()

	relayed := make(chan map[syscall.Signal]bool)
	go func() { relayed <- relay(signals, socket) }()
	status, err := awaitSupervisor(pid)
	signal.Stop(signals)
	close(signals)
	received := <-relayed
	if err != nil {
		return fmt.Errorf("wait for the supervisor: %w", err)
	}

	report, _ := io.ReadAll(socket) // unread signals reset the connection after the report
	started := len(report) > 0
	if status.Signaled() || started && !strings.HasSuffix(string(report), finishedReport) {
		killAbandoned(string(report))
		return fmt.Errorf("the supervisor died with status %d, so the command was killed", shellStatus(status))
	}
	if sig := syscall.Signal(status.ExitStatus() - signalStatus); received[sig] && (sig == unix.SIGINT || !started) {
		dieOf(sig)
	}
	return exitError(status.ExitStatus())
}

// startSupervisor starts the supervisor in a process group of its own.
func startSupervisor(args []string) (pid int, socket *os.File, err error) {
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
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%d", handoverVariable, ends[1]))
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		socket.Close()
		return 0, nil, err
	}
	return cmd.Process.Pid, socket, nil
}

// relay sends signals to the supervisor, and returns the set of them.
func relay(signals <-chan os.Signal, socket io.Writer) map[syscall.Signal]bool {
	received := map[syscall.Signal]bool{}
	for sig := range signals {
		number := sig.(syscall.Signal)
		received[number] = true
		_, _ = socket.Write([]byte{byte(number)}) // fails only if the supervisor is gone
	}
	return received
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

// shellStatus returns the exit status of a process as a shell reports it.
func shellStatus(status unix.WaitStatus) int {
	if status.Signaled() {
		return signalStatus + int(status.Signal())
	}
	return status.ExitStatus()
}
