// Package copies reads backups and the files of a NATS server as databases. Commands that only read
// take any such copy as --dir.
//
//	kind.go          tells the kinds of copies apart
//	reader.go        which keys a command reads, and the notes that it prints
//	backup.go        opens the backups of revkv; repository.go finds the point for --at
//	revision.go      the state at a revision between two points
//	reusable.go      a backup that "kv ui" reads for each request
//	serverstore.go   unpacks the files of a server; serverbackup.go imports one stream of them
//	salvage.go       the intact part of a corrupt stream
//	volume.go        advice for a directory or an archive that contains a store
//	description.go   the settings of such a stream
//	expired.go       notes about expired values
package copies
