//go:build cgo

package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"

	"github.com/revkv/kv/cmd/kv/internal/ui"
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
	if arenasCanExhaustAddresses() && nameOfCommand(os.Args[1:]) == "load" {
		restartWithOneArena()
	}
}

// nameOfCommand returns the name of the command that a command line would run.
func nameOfCommand(args []string) string {
	root := newRoot(newApp(context.Background(), nil, ui.New(os.Stdin, os.Stdout, os.Stderr)))
	cmd, _, _ := root.Find(commandFirst(root, args)) // the root, if there is no such command
	return cmd.Name()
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
