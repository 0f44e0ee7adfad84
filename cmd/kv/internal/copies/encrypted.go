package copies

import (
	"errors"
	"io"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Keys returns the keys of the command.
func (r *Reader) Keys() crypt.Keys { return r.task.Keys }

// FS returns the file system that reads a directory with the keys of the command.
func (r *Reader) FS(dir string) (vfs.FS, error) {
	root, err := vfs.OS{}.Resolve(dir)
	if err != nil {
		return nil, err
	}
	return crypt.Dir(vfs.OS{}, root, r.task.Keys, crypt.Reading)
}

// openTemporary opens the store in a temporary directory, which has the keys of the command.
func (r *Reader) openTemporary(dir string) (*filestore.Backend, error) {
	files, err := disk.Open(dir, disk.Options{Sync: disk.SyncPolicy(filestore.SyncNever()), Keys: r.task.Keys})
	return (*filestore.Backend)(files), err
}

// Decrypt returns the plaintext of the archive in a file. Its errors name that file, and advise no repair.
func (r *Reader) Decrypt(name string, archive *io.SectionReader) (*io.SectionReader, error) {
	plain, err := crypt.OpenArchive(archive, r.task.Keys)
	if errors.Is(err, kv.ErrCorrupt) {
		source := Backup{name: name, Title: name}
		source.Archive = archive
		return nil, source.Explain(err)
	}
	return plain, err
}

// isKeyLost reports whether err is a corruption whose advice applies to every kind of directory.
func isKeyLost(err error) bool { return errors.Is(err, crypt.ErrLostKey) }
