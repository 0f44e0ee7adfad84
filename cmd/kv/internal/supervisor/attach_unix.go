//go:build unix

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

var errLauncherDied = errors.New("the launcher died before the command started")

// A Supervisor is the connection of the supervisor process to its launcher.
type Supervisor struct {
	socket        *os.File
	launcher      int
	launcherGroup int
	relayed       <-chan syscall.Signal // closed when the launcher dies
	direct        <-chan os.Signal

	ignoresOutputStop bool // the process was started with SIGTTOU ignored
}

// IsSpawned reports whether this process was started by [Spawn], and has not called [Attach].
func IsSpawned() bool { return os.Getenv(handoverVariable) != "" }

// Attach takes over the signals of a process that [Spawn] has started. The handlers stay installed,
// so that no signal keeps the caller from releasing the lease.
func Attach() (*Supervisor, error) {
	socket, err := launcherSocket()
	if err != nil {
		return nil, err
	}
	s := &Supervisor{socket: socket, launcher: os.Getppid(), ignoresOutputStop: wasIgnored(unix.SIGTTOU)}
	s.launcherGroup, err = unix.Getpgid(s.launcher)
	if err != nil || !isOpen(socket) {
		return nil, errLauncherDied
	}
	s.relayed = receive(socket)
	s.direct = notify(terminating)
	notify([]os.Signal{unix.SIGPIPE})
	signal.Ignore(unix.SIGTTOU) // the supervisor writes to the terminal from the background
	return s, nil
}

// PID returns the ID of the process that the user has started, which forwards signals.
func (s *Supervisor) PID() int { return s.launcher }

// Await calls acquire, and cancels its context if a terminating signal arrives or the launcher dies.
// Await then returns an error even if acquire has succeeded.
//
// A suspended job must not take the lease. After SIGTSTP, Await therefore cancels acquire too, and
// calls it again when the job continues.
func (s *Supervisor) Await(ctx context.Context, acquire func(context.Context) error) error {
	for {
		attempt, cancel := context.WithCancel(ctx)
		done := make(chan struct{})
		var err error
		go func() {
			defer close(done)
			err = acquire(attempt)
		}()
		sig, stop := s.awaitSignal(unix.SIGTSTP, done)
		cancel()
		<-done
		if stop != nil {
			return stop
		}
		if sig != unix.SIGTSTP || !errors.Is(err, context.Canceled) {
			return err
		}
		if !s.hasJobControl() {
			continue
		}
		_ = unix.Kill(s.launcher, unix.SIGSTOP) // it would relay SIGTSTP
		if _, stop := s.awaitSignal(unix.SIGCONT, nil); stop != nil {
			return stop
		}
	}
}

// awaitSignal returns the wanted signal when it arrives, and 0 when done is closed. It returns an
// error after a terminating signal, and if the launcher dies.
func (s *Supervisor) awaitSignal(wanted syscall.Signal, done <-chan struct{}) (syscall.Signal, error) {
	for {
		select {
		case <-done:
			return 0, nil
		case sig := <-s.direct:
			return 0, exitError(signalStatus + int(sig.(syscall.Signal)))
		case sig, alive := <-s.relayed:
			switch {
			case !alive:
				return 0, exitError(signalStatus + int(unix.SIGKILL))
			case slices.Contains(terminating, os.Signal(sig)):
				return 0, exitError(signalStatus + int(sig))
			case sig == wanted:
				return sig, nil
			}
		}
	}
}

// hasJobControl reports whether a shell can continue the launcher. None can if the launcher's group
// leads the session, as with "ssh -t".
func (s *Supervisor) hasJobControl() bool {
	session, err := unix.Getsid(0)
	return err == nil && session != s.launcherGroup
}

// launcherSocket returns the socket to the launcher, and hides it from the command.
func launcherSocket() (*os.File, error) {
	fd, err := strconv.Atoi(os.Getenv(handoverVariable))
	if err != nil {
		return nil, fmt.Errorf("invalid %s: %w", handoverVariable, err)
	}
	unix.CloseOnExec(fd)
	return os.NewFile(uintptr(fd), "launcher"), os.Unsetenv(handoverVariable)
}

// isOpen reports whether the other end of a socket is open.
func isOpen(socket *os.File) bool {
	fds := []unix.PollFd{{Fd: int32(socket.Fd()), Events: unix.POLLIN}}
	_, _ = unix.Poll(fds, 0) // after an error, the first read detects a closed socket
	return fds[0].Revents&unix.POLLHUP == 0
}

// receive returns the signals that the launcher relays. The channel is closed when it dies.
func receive(socket io.Reader) <-chan syscall.Signal {
	signals := make(chan syscall.Signal)
	go func() {
		defer close(signals)
		var number [1]byte
		for {
			if _, err := io.ReadFull(socket, number[:]); err != nil {
				return
			}
			signals <- syscall.Signal(number[0])
		}
	}()
	return signals
}
