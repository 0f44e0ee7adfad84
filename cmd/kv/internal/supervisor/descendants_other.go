//go:build unix && !linux

package supervisor

import (
	"os"
	"syscall"
)

// On these systems, the supervised processes are the members of the command's process group.

func executable() (string, error) { return os.Executable() }

func adoptOrphans() {}

func isIgnoredByKernel(syscall.Signal) bool { return false }

func signalAll(group int, sig syscall.Signal) { signalGroup(group, sig) }

func killWithCaller(int) (release func()) { return func() {} }
