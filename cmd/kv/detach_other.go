//go:build !unix

package main

import "os/exec"

// detach has no effect on this system.
func detach(*exec.Cmd) {}
