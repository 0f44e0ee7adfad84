package clitest

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Patience is how long one process waits for another.
const Patience = time.Minute

// Check ends a helper process after an error.
func Check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// ProgramForAll copies this program to a new directory that other users can reach.
func ProgramForAll(t *testing.T) string {
	base, err := os.MkdirTemp("", "kv")
	require.NoError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(base) })
	require.NoError(t, os.Chmod(base, 0o755))
	self, err := os.ReadFile(os.Args[0]) // other users cannot reach the original
	require.NoError(t, err)
	program := filepath.Join(base, "kv")
	syscall.ForkLock.RLock() // a child that has inherited the open file would keep it from running
	err = os.WriteFile(program, self, 0o755)
	syscall.ForkLock.RUnlock()
	require.NoError(t, err)
	return program
}
