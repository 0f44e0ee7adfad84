// Package loading has the commands that transfer the contents of buckets: load, import and export.
// Package load parses and writes the formats of their files.
//
//	export.go  export; export_stdout.go keeps a shell from recoding the output
//	import.go  import; import_text.go reads an export, and import_backup.go a server's backup;
//	           import_lines.go turns lines into writes, and import_expiry.go lets older values
//	           expire with their key
//	move.go    import --from-dir and export --to-dir; move_all.go moves all buckets
//	batch.go   batches of writes
//
// A load checks its file in one pass, and writes it in a second:
//
//	load.go         the command and its flags
//	loader.go       the order of the passes
//	load_check.go   the first pass; load_advice.go finds flags that resolve its errors
//	load_write.go   the second pass; load_growth.go guards --delete against a growing file
//	load_inherit.go the deadline and the headers that a key keeps
//	load_headers.go rejects headers and TTLs that the bucket cannot take, before the first write
//	load_report.go  the result
//
// The other files are for particular flags or buckets:
//
//	load_edits.go     --edited and --original, with load_edit_headers.go, load_index.go,
//	                  load_numbers.go and load_stash.go
//	load_evict.go     a bucket that evicts
//	load_capacity.go  a bucket with a size limit, with load_space.go and load_verdict.go
package loading

import (
	_ "embed"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{loadFile, export, importBucket},
	Topics:   map[string]string{"edits": editsHelp, "formats": formatsHelp, "moves": movesHelp},
}

//go:embed help/edits.txt
var editsHelp string

//go:embed help/formats.txt
var formatsHelp string

//go:embed help/moves.txt
var movesHelp string
