//go:build unix

package supervisor

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// signalGroup sends a signal to a process group, if it exists.
func signalGroup(group int, sig syscall.Signal) {
	if group > 1 { // kill(2) gives 0 and -1 other meanings
		_ = unix.Kill(-group, sig)
	}
}

// groupExists reports whether a process group has members.
func groupExists(group int) bool {
	return group > 1 && unix.Kill(-group, 0) != unix.ESRCH
}

// reap waits until the calling process has no children and a process group has no members. It calls
// changed when the leader of the group stops or exits.
func reap(group int, changed func(unix.WaitStatus)) {
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, unix.WUNTRACED, nil)
		if err != nil && err != unix.EINTR {
			break
		}
		if err == nil && pid == group {
			changed(status)
		}
	}
	for groupExists(group) { // where orphans cannot be adopted
		time.Sleep(pollInterval)
	}
}
