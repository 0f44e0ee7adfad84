//go:build unix

package supervisor

import (
	"os/signal"

	"golang.org/x/sys/unix"
)

// A terminal is the controlling terminal. If the process has none, its methods have no effect.
type terminal struct{ fd int }

func openTerminal() terminal {
	fd, err := unix.Open("/dev/tty", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return terminal{fd: -1}
	}
	return terminal{fd: fd}
}

func (t terminal) close() { _ = unix.Close(t.fd) }

// foreground returns the foreground process group, or 0.
func (t terminal) foreground() int {
	group, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	if err != nil {
		return 0
	}
	return group
}

// setForeground gives the terminal to a process group, if both still exist.
func (t terminal) setForeground(group int) {
	signal.Ignore(unix.SIGTTOU) // which would stop a caller in the background
	_ = unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, group)
}

// reclaim gives the terminal to the group owner if the group borrower holds it, or a group that is
// gone. It never takes the terminal from a shell that has taken it back.
func (t terminal) reclaim(borrower, owner int) {
	current := t.foreground()
	if current > 0 && (current == borrower || !groupExists(current)) {
		t.setForeground(owner)
	}
}
