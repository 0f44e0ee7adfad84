// Kv works on the buckets in a directory, with the commands of "nats kv" and without a server.
//
//	kv add Bucket1
//	kv put Bucket1 Key1 Value1
//	kv get Bucket1 Key1
//
// The manual is docs/cli.md in the repository. Each command is in a file that is named after it
// or a related command (get.go also has history and diff). The shared parts are:
//
//	root.go       one run of the program, and exit statuses
//	command.go    arguments and completion
//	flags.go      shared flags, and parsers of their values
//	usage.go      suggestions for an invalid command line
//	advice.go     error messages with advice
//	backend.go    opening a bucket, in a directory or on a server
//	connect.go    the flags and errors of a connection to a server
//	redact.go     command lines without secrets
//	directory.go  locating and opening the directory
//	copies.go     backups and the store of a server as that directory: see
//	              backup_source.go, serverstore.go and expired.go
//	source.go     input files; stablefile.go notices if one changes
//	files.go      output files; private.go sets their modes
//	onepass.go    the memory of commands that read or write a whole bucket
//	arenas_linux.go  the address space of load under "ulimit -v"
//	signals.go    interrupting a command
//	settings.go   the settings of streams, and notes about those that change
package main

import (
	"os"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func main() {
	ctx, stop := interruptible()
	status := run(ctx, os.Args[1:], ui.New(os.Stdin, os.Stdout, os.Stderr))
	stop()
	os.Exit(status)
}
