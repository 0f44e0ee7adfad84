//go:build cgo

package main

import (
	"os"
	"os/exec"
	"syscall"
)

// The C library reserves 64 MiB of addresses for each thread, although Go does not use them. Under
// "ulimit -v", a large value then lacks them, and a thread that starts late can crash the program.
const (
	arenasVariable = "MALLOC_ARENA_MAX" // the library reads it only at the start
	ampleAddresses = 4 << 30
)

// This precedes main, because init runs on the main thread. A restart on another one would lose the
// signal that the process gets when its parent dies.
func init() {
	if arenasCanExhaustAddresses() && program.NameOfCommand(os.Args[1:]) == "load" {
		restartWithOneArena()
	}
}

// arenasCanExhaustAddresses reports whether restartWithOneArena would help.
func arenasCanExhaustAddresses() bool {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_AS, &limit); err != nil || limit.Cur >= ampleAddresses {
		return false
	}
	_, isSet := os.LookupEnv(arenasVariable)
	return !isSet
}

// restartWithOneArena replaces the process by the same command line. It returns if that fails.
func restartWithOneArena() {
	path, err := exec.LookPath(os.Args[0])
	if err != nil || !isRunningProgram(path) {
		return
	}
	_ = syscall.Exec(path, os.Args, append(os.Environ(), arenasVariable+"=1"))
}

func isRunningProgram(path string) bool {
	named, err := os.Stat(path)
	if err != nil {
		return false
	}
	running, err := os.Stat("/proc/self/exe")
	return err == nil && os.SameFile(named, running)
}
