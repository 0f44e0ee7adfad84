// Package backups has the commands that save, restore and check a whole database. Package copies
// reads backups for all commands.
//
//	backup.go   backup; backup_points.go writes to a repository, and backup_server.go reads a server
//	restore.go  restore; setback.go records a restore of an earlier point, for refill
//	refill.go   refill; package loss decides, refill_show.go prints, and refill_apply.go writes
//	verify.go   verify; verify_repository.go checks a repository, and verify_age.go its newest point
//	repair.go   repair
//	report.go   the output of verify and repair
//
// user_state.go has what backup and verify remember between their runs.
package backups

import (
	_ "embed"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{backup, restore, refill, verify, repair},
	Topics:   map[string]string{"copies": copiesHelp, "recovery": recoveryHelp},
}

//go:embed help/copies.txt
var copiesHelp string

//go:embed help/recovery.txt
var recoveryHelp string
