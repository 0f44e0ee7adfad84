//go:build unix

package supervisor

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// A job is a running command with its descendants. Only the goroutine of Run uses it.
type job struct {
	*Supervisor
	Command
	group int // the command's process ID and process group ID
	tty   terminal
	kill  killTimer

	wantsTerminal bool // the command gets the terminal whenever the launcher is in the foreground
	hasTerminal   bool
	suspending    bool // SIGTSTP was forwarded, and the command has not stopped yet
	stopped       bool
	revoked       bool
}

// Run runs a command, and returns when the command and its descendants are gone. A nonzero exit
// status of the command is returned as an [*ExitError].
func (s *Supervisor) Run(c Command) error {
	if !isOpen(s.socket) {
		return errLauncherDied
	}
	j := &job{Supervisor: s, Command: c, tty: openTerminal()}
	defer j.tty.close()
	adoptOrphans()

	defer j.reclaimTerminal()
	if err := j.start(); err != nil {
		return err
	}
	defer killWithCaller(j.group)()
	fmt.Fprint(s.socket, j.group)
	defer fmt.Fprint(s.socket, finishedReport)
	return exitError(j.supervise(s.relayed, s.direct))
}

// start starts the command in a process group of its own.
//
// If the launcher is a shell's whole job, the command gets the terminal at once. In a script or a
// pipeline other processes share the terminal, so the command gets it when it first needs it.
func (j *job) start() error {
	j.wantsTerminal = j.launcher == j.launcherGroup && term.IsTerminal(unix.Stdin) && term.IsTerminal(unix.Stdout)
	j.hasTerminal = j.wantsTerminal && j.tty.foreground() == j.launcherGroup

	if !j.ignoresOutputStop {
		signal.Notify(make(chan os.Signal, 1), unix.SIGTTOU) // the command inherits the default action
		defer signal.Ignore(unix.SIGTTOU)
	}
	path, err := LookPath(j.Args[0])
	if err != nil {
		return err
	}
	err = j.exec(path, j.Args)
	if errors.Is(err, unix.ENOEXEC) { // a script without "#!"
		err = j.exec(shell, slices.Concat([]string{shell, path}, j.Args[1:]))
	}
	return err
}

// exec starts a program as the command.
func (j *job) exec(path string, args []string) error {
	cmd := &exec.Cmd{Path: path, Args: args, Env: append(os.Environ(), j.Env...)}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Foreground: j.hasTerminal, Ctty: j.tty.fd}
	if err := cmd.Start(); err != nil {
		return err
	}
	j.group = cmd.Process.Pid
	return nil
}

// supervise handles events until all processes are gone, and returns the command's exit status.
func (j *job) supervise(relayed <-chan syscall.Signal, direct <-chan os.Signal) (exitStatus int) {
	changes := make(chan unix.WaitStatus)
	go func() {
		defer close(changes)
		reap(j.group, func(status unix.WaitStatus) { changes <- status })
	}()
	var lingering <-chan time.Time
	for {
		select {
		case status, running := <-changes:
			switch {
			case !running:
				return exitStatus
			case status.Exited(), status.Signaled():
				exitStatus = shellStatus(status)
				j.commandExited(status)
				lingering = time.After(lingerDelay)
			default:
				j.commandStopped(status.StopSignal())
			}
		case sig, alive := <-relayed:
			if alive {
				j.forward(sig)
			} else {
				relayed = nil
				j.kill.schedule(0)
			}
		case sig := <-direct:
			j.forward(sig.(syscall.Signal))
		case grace := <-j.Revoked:
			j.revoked = true
			signalAll(j.group, unix.SIGTERM)
			j.kill.schedule(grace)
		case <-j.kill.fired:
			signalAll(j.group, unix.SIGKILL)
			j.kill.repeat()
		case <-lingering:
			j.Lingering()
		}
	}
}

// forward passes a signal on to the command.
func (j *job) forward(sig syscall.Signal) {
	switch {
	case slices.Contains(terminating, os.Signal(sig)):
		signalAll(j.group, sig)
		j.kill.schedule(j.Grace)
		if j.stopped {
			j.resume()
		}
	case sig == unix.SIGCONT:
		j.resume()
	case sig == unix.SIGTSTP:
		j.suspending = true
		signalGroup(j.group, sig)
	default:
		signalGroup(j.group, sig)
	}
}

// commandExited returns the terminal, so that Ctrl-C reaches remaining descendants through the
// launcher. If Ctrl-C terminated the command, the launcher's group has missed that signal, and a
// script in that group would continue.
func (j *job) commandExited(status unix.WaitStatus) {
	interrupted := j.hasTerminal && status.Signaled() && status.Signal() == unix.SIGINT
	j.wantsTerminal = false
	j.reclaimTerminal()
	if interrupted && j.kill.fired == nil {
		signalGroup(j.launcherGroup, unix.SIGINT)
	}
}

// commandStopped stops the shell's job as the terminal would have, had the command been part of it.
func (j *job) commandStopped(sig syscall.Signal) {
	j.stopped = true
	switch {
	case sig == unix.SIGTTIN, sig == unix.SIGTTOU:
		j.wantsTerminal = true
		if j.tty.foreground() == j.launcherGroup {
			j.resume()
		} else {
			signalGroup(j.launcherGroup, sig)
		}
	case !j.hasTerminal && !j.suspending:
		// Another process has stopped the command, and is responsible for continuing it.
	case !j.hasJobControl():
		j.resume()
	default:
		fromTerminal := j.hasTerminal
		j.reclaimTerminal()
		_ = unix.Kill(j.launcher, unix.SIGSTOP) // it would relay SIGTSTP
		if fromTerminal {
			signalGroup(j.launcherGroup, unix.SIGTSTP)
		}
	}
}

// resume continues the command, unless the lease is lost.
func (j *job) resume() {
	if j.revoked {
		return
	}
	if j.wantsTerminal && j.tty.foreground() == j.launcherGroup {
		j.tty.setForeground(j.group)
		j.hasTerminal = true
	}
	j.stopped = false
	j.suspending = false
	signalGroup(j.group, unix.SIGCONT)
}

// reclaimTerminal returns the terminal to the launcher's group.
func (j *job) reclaimTerminal() {
	if j.hasTerminal {
		j.tty.reclaim(j.group, j.launcherGroup)
		j.hasTerminal = false
	}
}
