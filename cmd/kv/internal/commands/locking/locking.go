// Package locking has the command lock. Package supervisor runs the program under the lock.
//
//	lock.go       the command and its flags
//	separator.go  the check for a missing "--"
//	hold.go       acquiring, guarding and releasing the lease
//	bucket.go     the bucket of the lease, in a directory or on a server
//	notes.go      messages while the command waits
package locking

import (
	_ "embed"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{lock},
	Topics:   map[string]string{"locking": lockingHelp},
}

//go:embed help/locking.txt
var lockingHelp string
