// Package keys has the commands that read, write and restore keys.
//
//	put.go      put, create and update; put_stdin.go reads a value
//	get.go      get
//	del.go      del and purge
//	history.go  history; history_repository.go lists the writes in a backup repository
//	diff.go     diff
//	watch.go    watch
//	revert.go   revert; revert_from.go has its --from
//	undo.go     undo
//	confirm.go  writes that follow a question
//	created.go  the times in the output
package keys

import (
	_ "embed"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{put, get, create, update, del, purge, history, revert, undo, diffRevisions, watch},
	Topics:   map[string]string{"times": timesHelp},
}

//go:embed help/times.txt
var timesHelp string
