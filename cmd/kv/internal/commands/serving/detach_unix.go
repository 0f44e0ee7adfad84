//go:build unix

package serving

import (
	"os/exec"
	"syscall"
)

// detach starts a command in its own session, so that Ctrl-C does not reach it.
func detach(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }
