// Kv works on the buckets in a directory, with the commands of "nats kv" and without a server.
//
//	kv add Bucket1
//	kv put Bucket1 Key1 Value1
//	kv get Bucket1 Key1
//
// The files of the program are:
//
//	root.go       a run of the program, and exit statuses
//	command.go    what all commands share: arguments and completion; flags.go has their flags
//	usage.go      the help, and what was meant by an invalid command line
//	advice.go     errors, with what to do about them
//	backend.go      the buckets of the directory or of a server
//	directory.go  finding and opening the directory; serverbackup.go reads backups of a server
//	files.go      files that commands read and write
//	add.go        add, edit, promote
//	put.go        put, create, update
//	get.go        get, history, diff
//	del.go        del, purge, compact
//	revert.go     revert, undo
//	verify.go     verify, repair
//	backup.go     backup, restore
//	load.go       load; loader.go checks and writes the pairs, and package load reads the files
//
// Each other command has a file with its name.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second signal kills the process
	status := run(ctx, os.Args[1:], ui.New(os.Stdin, os.Stdout, os.Stderr))
	stop()
	os.Exit(status)
}
