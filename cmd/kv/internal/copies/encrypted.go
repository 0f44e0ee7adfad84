package copies

import (
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// FS returns the file system that reads a directory with the keys of the command.
func (r *Reader) FS(dir string) (vfs.FS, error) {
	root, err := vfs.OS{}.Resolve(dir)
	if err != nil {
		return nil, err
	}
	return crypt.Dir(vfs.OS{}, root, crypt.From(r.task.Ctx), crypt.Reading)
}

// openTemporary opens the store in a temporary directory, which has the keys of the command.
func (r *Reader) openTemporary(dir string) (*filestore.Backend, error) {
	files, err := disk.Open(dir, disk.Options{Sync: disk.SyncPolicy(filestore.SyncNever()), Keys: crypt.From(r.task.Ctx)})
	return (*filestore.Backend)(files), err
}
