package kv

import (
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Open opens the buckets in a directory, and creates the directory if it does not exist. It finds
// every acknowledged write, also after a crash, as far as the sync policy promises. Deadlines that
// have passed in the meantime count.
//
//	option            a killed process loses   a power cut loses
//	SyncAlways()      nothing                  nothing
//	SyncEvery(d)      nothing                  the newest writes of each bucket: those of the last d, and
//	                                           those made during the sync in progress
//	SyncNever()       nothing                  the newest writes of each bucket that the system had not
//	                                           written to disk
//
// Only one process can write to a directory. If it is open, in this process or another one, the
// error matches [ErrLocked]. If it is damaged, the error matches [ErrCorrupt] and names file and
// offset: see [Verify] and [Repair]. Open never changes a directory that it does not open, nor one
// with other files in it. After a crash the log may end in an incomplete write, which was never
// acknowledged. Open removes it, and reports it to the [Logger].
//
// Keys and revisions are kept in memory, in about 160 bytes each beyond the key. The first listing adds
// an index of about 50 bytes for each key. Values stay on disk. On 64-bit Linux the files are mapped
// into memory, so most reads need no system call: see vfs.Mapper.
//
// Call Close at the end. It waits for writes in progress and makes everything durable.
func Open(dir string, opts ...OpenOption) (*DB, error) {
	return openDir("open", dir, false, opts)
}

// OpenReadOnly opens the buckets in a directory for reading, in their present state. It takes no
// lock and changes no byte. Another process may have the directory open. Its later writes are only
// seen with [Live]. Writes return [ErrReadOnly]. Revisions that expire are not returned, and stay on disk.
//
// A write that is in progress in another process may be visible, although it may still fail there.
// In that case the other process removes it, and reading its value here returns [ErrCorrupt].
//
// If the directory does not exist, the error matches fs.ErrNotExist.
func OpenReadOnly(dir string, opts ...OpenOption) (*DB, error) {
	return openDir("open for reading", dir, true, opts)
}

// An OpenOption is an option of Open and OpenReadOnly.
type OpenOption func(*openOptions) error

type openOptions struct {
	filestore.Options
	live bool
}

func openOption(set func(*openOptions)) OpenOption {
	return func(o *openOptions) error {
		set(o)
		return nil
	}
}

func invalidOpenOption(name, reason string, args ...any) OpenOption {
	return func(*openOptions) error {
		return &OptionError{Op: "open", Option: name, Reason: fmt.Sprintf(reason, args...)}
	}
}

// SyncAlways makes every write durable before it returns and before it is visible. It is the
// default. Concurrent writes share one sync of the disk.
func SyncAlways() OpenOption {
	return openOption(func(o *openOptions) { o.Sync = filestore.SyncAlways() })
}

// SyncEvery makes writes durable in the background. A sync starts d after the first write that
// needs one.
func SyncEvery(d time.Duration) OpenOption {
	if d <= 0 {
		return invalidOpenOption("SyncEvery", "is %v, it must be above 0", d)
	}
	return openOption(func(o *openOptions) { o.Sync = filestore.SyncEvery(d) })
}

// SyncNever lets the operating system decide when writes become durable. Close makes everything
// durable.
func SyncNever() OpenOption {
	return openOption(func(o *openOptions) { o.Sync = filestore.SyncNever() })
}

// SegmentSize is the maximum size of a log file in bytes, from 4 KiB to 512 MiB. The default is 32
// MiB.
func SegmentSize(bytes int64) OpenOption {
	if bytes < filestore.MinSegmentSize || bytes > filestore.MaxSegmentSize {
		return invalidOpenOption("SegmentSize", "is %d, it must be from %d to %d", bytes, filestore.MinSegmentSize, filestore.MaxSegmentSize)
	}
	return openOption(func(o *openOptions) { o.Options.SegmentSize = bytes })
}

// CompactAt sets which share of the files of a bucket may be garbage before they are compacted:
// revisions that are not kept any more. The default is a quarter. A smaller share needs less space
// and more writing.
func CompactAt(garbage float64) OpenOption {
	if !(garbage > 0 && garbage < 1) {
		return invalidOpenOption("CompactAt", "is %v, it must be above 0 and below 1", garbage)
	}
	return openOption(func(o *openOptions) { o.Garbage = garbage })
}

// FileSystem sets the file system of the directory. The default is that of the operating system.
// Package crashfs has one for tests, which loses power and fails on request.
func FileSystem(fsys vfs.FS) OpenOption {
	if fsys == nil {
		return invalidOpenOption("FileSystem", "is nil")
	}
	return openOption(func(o *openOptions) { o.FS = fsys })
}

// GroupAccess lets the group of a directory read and write it. Without it, only the owner can. It is
// short for FileSystem(vfs.OS{Group: true}).
//
// The directory remembers it: later writes by any program keep it, with or without this option.
// Without GroupAccess new files also get the owner and the group of the directory, as far as the
// system permits. To share a new directory, create it with that group first.
func GroupAccess() OpenOption { return FileSystem(vfs.OS{Group: true}) }

// LockTimeout is how long Open waits for another process that has the directory open. If others open
// and close the directory in turn, the time begins again with each of them. The default is not to wait.
func LockTimeout(d time.Duration) OpenOption {
	if d < 0 {
		return invalidOpenOption("LockTimeout", "is %v, it must not be negative", d)
	}
	return openOption(func(o *openOptions) { o.Options.LockTimeout = d })
}

// Logger receives reports that no call returns: an incomplete write that a crash has left, and background
// work such as compaction that failed and is tried again. The default is no logger.
func Logger(log *slog.Logger) OpenOption {
	return openOption(func(o *openOptions) { o.Log = log })
}

func openDir(op, dir string, readOnly bool, opts []OpenOption) (*DB, error) {
	if err := checkDir(op, "dir", dir); err != nil {
		return nil, err
	}
	var o openOptions
	for _, opt := range opts {
		if opt == nil {
			opt = invalidOpenOption("an option", "is nil")
		}
		if err := opt(&o); err != nil {
			return nil, err
		}
	}
	if o.live && !readOnly {
		return nil, &OptionError{Op: op, Option: "Live", Reason: "is for OpenReadOnly"}
	}
	if o.live {
		return openLive(op, dir, o.Options)
	}
	o.ReadOnly = readOnly
	backend, err := filestore.Open(dir, o.Options)
	if err != nil {
		return nil, storeError(op, err)
	}
	db := newDB(backend)
	if readOnly {
		_ = db.endWrites(errOpenedReadOnly)
	}
	return db.open()
}

var errOpenedReadOnly = errors.New("it was opened for reading")

// Errors about directories.
var (
	// ErrLocked means that the directory is open for writing, in this process or another one.
	// Struct: store.LockedError.
	ErrLocked = store.ErrLocked
	// ErrDirectoryLost means that others have removed, renamed, replaced or truncated the directory or
	// a file in it while it was open.
	// The database is read-only from then on.
	ErrDirectoryLost = store.ErrDirectoryLost
	// ErrCorrupt means that stored data is damaged. Struct: store.CorruptError.
	ErrCorrupt = store.ErrCorrupt
	// ErrNoDatabase means that the directory has other files than those of a database.
	ErrNoDatabase = store.ErrNoDatabase
	// ErrFormatVersion means that a later version of this package wrote the directory. Struct:
	// store.VersionError.
	ErrFormatVersion = store.ErrFormatVersion
)
