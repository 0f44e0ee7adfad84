//go:build !unix

package serving

import "os/exec"

// detach has no effect on this system.
func detach(*exec.Cmd) {}
