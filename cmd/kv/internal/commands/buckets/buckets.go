// Package buckets has the commands that create, configure and list buckets.
//
//	add.go, edit.go  add and edit, which share the flags of the next two files
//	config_flags.go  history, TTLs, size limits, description and metadata
//	stream_flags.go  eviction, compression, replicas and the other settings of a stream
//	ls.go            ls, for buckets and for keys
//	info.go          info; package bucketinfo prints its result
//	compact.go       compact
//	promote.go       promote
package buckets

import "github.com/revkv/kv/cmd/kv/internal/cli"

// Subject is what this package adds to the program.
var Subject = cli.Subject{
	Commands: []cli.Definition{add, edit, ls, info, compact, promote},
}
