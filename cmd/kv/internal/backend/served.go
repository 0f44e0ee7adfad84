package backend

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/store"
)

// ServedFile tells other commands how to reach the "kv serve" that has locked a directory. It
// contains the process ID, the address and the kind of authentication, separated by spaces. The
// library ignores files whose names start with a dot.
const ServedFile = ".served"

// Kinds of authentication, as ServedFile names them.
const (
	AuthNone     = ""
	AuthToken    = "token"
	AuthPassword = "password"
)

// Served is the content of ServedFile.
type Served struct {
	PID     int
	Address string
	Auth    string
}

// Write creates ServedFile in a directory.
func (s Served) Write(dir string) error {
	text := strings.TrimSpace(fmt.Sprintf("%d %s %s", s.PID, s.Address, s.Auth))
	return os.WriteFile(filepath.Join(dir, ServedFile), []byte(text), 0o644)
}

// LockingServer returns the server that holds the lock of a directory, given the error of that
// lock. It reports false if the holder is another program.
func LockingServer(err error) (Served, bool) {
	locked, ok := errors.AsType[*store.LockedError](err)
	if !ok {
		return Served{}, false
	}
	var s Served
	text, _ := os.ReadFile(filepath.Join(locked.Dir, ServedFile)) // empty if it is missing
	_, _ = fmt.Sscan(string(text), &s.PID, &s.Address, &s.Auth)   // the last field is optional
	// A killed server leaves its file behind.
	return s, s.Address != "" && s.PID == locked.PID
}
