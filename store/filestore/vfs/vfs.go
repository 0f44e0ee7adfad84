// Package vfs is the file system interface of the file store. [OS] implements it with the operating
// system. Package crashfs implements it in memory for tests, with power cuts, faults and full
// disks.
//
// The file store relies on these rules:
//
//   - File.Sync makes the bytes and the length of a file durable. Without it, each write may
//     survive a power cut completely, in part or not at all, in any order.
//   - Dir.Sync makes the names in a directory durable: of created, renamed and removed files.
//     Without it, each change may survive or not, in any order. A rename survives as a whole.
//   - After a failed Sync, any part of the changes may survive. Reads still return all of them,
//     but the affected blocks may never become durable, even if they are written again and the next
//     Sync succeeds. Only a new file is safe. After a failed sync, a directory must be changed
//     before it is synced again.
package vfs

import (
	"errors"
	"io"
)

// ErrLocked is the error of Lock for a file that is locked.
var ErrLocked = errors.New("vfs: file is locked")

// An FS is a file system. Errors match fs.ErrNotExist and fs.ErrExist where they apply. All methods
// can be called concurrently.
//
// Names that differ only in case can belong to the same file, as on Windows and macOS. Some such
// file systems list all names in lower case.
//
// Only Resolve follows a symbolic link at the end of a path. The other methods return an error,
// except that Remove removes the link. Opening anything but a regular file is an error too.
type FS interface {
	// Resolve returns an absolute path without symbolic links for a path that need not exist.
	// On Windows, junctions and volumes that are mounted in a directory count as links.
	Resolve(path string) (string, error)
	// List returns the names in a directory in ascending order.
	List(dir string) ([]string, error)
	// MakeDir creates a directory in an existing one.
	MakeDir(dir string) error
	// OpenDir opens a directory to sync it.
	OpenDir(dir string) (Dir, error)
	// Open opens a file for reading.
	Open(name string) (File, error)
	// OpenWrite opens an existing file for reading and writing.
	OpenWrite(name string) (File, error)
	// Create creates a file, or truncates an existing one, and opens it for reading and writing.
	Create(name string) (File, error)
	// Rename gives a file another name in the same directory. It replaces a file of that name. On
	// some file systems of Windows it fails while the replaced file is open.
	Rename(from, to string) error
	// Remove removes a file or an empty directory. An open file stays readable until it is closed.
	// On some file systems of Windows its name is in use until then.
	Remove(name string) error
	// Lock locks a file, which it creates if necessary, until the Closer is closed or the process
	// ends. If the file is locked already, by this process or another one, the error matches
	// ErrLocked. On Windows and on SMB mounts, locks are mandatory: no process can read or write a
	// locked file, not even the one that holds the lock.
	Lock(name string) (io.Closer, error)
}

// A Dir is an open directory.
type Dir interface {
	io.Closer
	// Sync makes the names in the directory durable.
	Sync() error
}

// SyncDir makes the names in a directory durable.
func SyncDir(fsys FS, dir string) error {
	d, err := fsys.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// A File is an open file. ReadAt and WriteAt can be called concurrently for different ranges. A
// WriteAt that fails may have stored more bytes than it reports, as that of os.File does.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Size returns the length of the file in bytes.
	Size() (int64, error)
	// Truncate sets the length.
	Truncate(size int64) error
	// Sync makes bytes and length durable.
	Sync() error
}

// A Mapper is a File that can be mapped into memory, to read and write without system calls. The
// files of OS support that on 64-bit Linux. The interface is optional.
//
// A page fault blocks a thread without the Go scheduler noticing. If the data is much larger than
// memory and many goroutines read, files without Map may be faster:
//
//	type unmapped struct{ vfs.OS }
//
//	func (u unmapped) Open(name string) (vfs.File, error) {
//		f, err := u.OS.Open(name)
//		return struct{ vfs.File }{f}, err // OpenWrite and Create likewise
//	}
type Mapper interface {
	File
	// Map maps the first size bytes of the file, which may be shorter. ReadAt, and WriteAt if write
	// is true, then use the mapping. They behave as before.
	//
	// A file can be mapped once, and not during other calls. After an error it is unchanged. If
	// mapping is not supported, the error matches errors.ErrUnsupported.
	Map(size int64, write bool) error
	// Detach closes the descriptor of a completely mapped file. It can be called during ReadAt.
	// Afterwards the file must not change, and only ReadAt, Size and Close can be called. After an
	// error the file is unchanged.
	//
	// If the process has reached its limit of mappings, a detached file of OS is reopened for each
	// read instead.
	Detach() error
}

// An Allocator is a File that can reserve space for later writes. The files of OS are Allocators.
// The interface is optional: without it, the file store writes zeros.
type Allocator interface {
	File
	// Allocate extends the file with zeros from its length, from, to the length to. It reserves
	// space for them, except on a copy-on-write file system, where the zeros would occupy space
	// until all of them are overwritten.
	Allocate(from, to int64) error
}

// A Sizer is an FS that knows how much space is left. It is optional.
type Sizer interface {
	// Free returns how many bytes can be written to the file system of a directory. If that is
	// unknown, the error matches errors.ErrUnsupported.
	Free(dir string) (int64, error)
}

// A Limiter is an FS that limits the length of a file. It is optional.
type Limiter interface {
	// MaxFile returns the maximum length of a file.
	MaxFile() int64
}

// A Namer is an FS that needs free space to create, rename and remove files. It is optional.
type Namer interface {
	// NameSpace returns how many bytes must be free to change an entry of a directory. The change
	// needs them only temporarily.
	NameSpace(dir string) int64
}
