//go:build unix

package supervisor

import (
	"os"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

var (
	// terminating signals start the grace period.
	terminating = []os.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM}
	// informing signals are only forwarded.
	informing = []os.Signal{unix.SIGUSR1, unix.SIGUSR2, unix.SIGALRM, unix.SIGWINCH, unix.SIGTSTP, unix.SIGCONT}
)

// interruptWasIgnored is set before func main installs its handler. A shell without job control
// starts background commands with SIGINT ignored.
var interruptWasIgnored = signal.Ignored(unix.SIGINT)

// wasIgnored reports whether the process was started with a signal ignored. That is known for SIGHUP
// and SIGINT, and on Linux for the signals of job control. For all others, the Go runtime installs a
// handler before any code of the program runs.
func wasIgnored(sig os.Signal) bool {
	if sig == unix.SIGINT {
		return interruptWasIgnored
	}
	return signal.Ignored(sig) || isIgnoredByKernel(sig.(syscall.Signal))
}

// notify returns a channel for signals. Ignored signals stay ignored, also in child processes, so
// that nohup and background commands work.
func notify(signals []os.Signal) chan os.Signal {
	const backlog = 32
	c := make(chan os.Signal, backlog)
	for _, sig := range signals {
		if wasIgnored(sig) {
			signal.Ignore(sig)
		} else {
			signal.Notify(c, sig)
		}
	}
	return c
}

// dieOf terminates the process with a signal. It returns if the signal is ignored, and for SIGQUIT,
// which would make the Go runtime print its goroutines.
func dieOf(sig syscall.Signal) {
	if sig == unix.SIGQUIT || wasIgnored(sig) {
		return
	}
	signal.Reset(sig)
	_ = unix.Kill(os.Getpid(), sig)
	time.Sleep(time.Second) // delivery is asynchronous
}
