// Package supervisor runs a command so that neither it nor its descendants outlive a lease.
//
// On Unix three parties take part:
//
//	launcher     the process that the user started; it calls [Spawn]
//	supervisor   a second instance of the same program; it holds the lease and calls [Attach]
//	command      a child of the supervisor, and the leader of its own process group
//
// The launcher stands in for the command towards the shell: it relays signals, stops when the
// command stops, and exits with its status. The supervisor is outside the shell's job, so it keeps
// renewing while the job is suspended. If either of the two dies, the other kills the command.
//
// Windows needs no second process, because the kernel terminates a job object with its owner.
package supervisor

import (
	"fmt"
	"time"
)

// pollInterval is the period of checks for which the operating system has no notification.
const pollInterval = 20 * time.Millisecond

// lingerDelay is how long descendants may outlive the command before Command.Lingering is called.
const lingerDelay = time.Second

// A Command is a program to supervise. It inherits the environment and the open files.
type Command struct {
	// Args holds the name of the program and its arguments.
	Args []string
	// Env holds additional environment variables, in the form "name=value".
	Env []string
	// Grace is the time between a terminating signal and killing the remaining processes.
	Grace time.Duration
	// Revoked reports the loss of the lease. The processes are asked to terminate, and are killed
	// after the duration that is received.
	Revoked <-chan time.Duration
	// Lingering is called once if descendants keep running after the command has exited.
	Lingering func()
}

// An ExitError is the nonzero exit status of a command. As in a shell, the status is 128+n if signal
// n has killed the command, or has interrupted the wait for the lease.
type ExitError struct{ Status int }

func (e *ExitError) Error() string { return fmt.Sprintf("exit status %d", e.Status) }

// exitError returns the error for an exit status, or nil for success.
func exitError(status int) error {
	if status == 0 {
		return nil
	}
	return &ExitError{Status: status}
}

// A killTimer schedules the escalation to killing. The zero value never fires.
type killTimer struct {
	deadline time.Time
	fired    <-chan time.Time
}

// schedule makes the timer fire after d, unless it is due earlier.
func (t *killTimer) schedule(d time.Duration) {
	deadline := time.Now().Add(d)
	if t.fired == nil || deadline.Before(t.deadline) {
		t.deadline = deadline
		t.fired = time.After(d)
	}
}

// repeat makes a timer that has fired fire again, for processes that were forked during the kill.
func (t *killTimer) repeat() { t.fired = time.After(pollInterval) }
