package diskcheck

import "github.com/revkv/kv/store/filestore/vfs"

// These functions read one bucket of a backup. Package filestore sets them when it is initialized.
var (
	// OnlyBucket returns a file system for reading one bucket of the database in a resolved
	// directory. It omits most other buckets, and maps no file into memory.
	OnlyBucket func(fsys vfs.FS, root, bucket string) vfs.FS

	// HasWriter reports whether a process has a directory open for writing.
	HasWriter func(fsys vfs.FS, dir string) (bool, error)
)
