package copies

import (
	"errors"
	"io"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/internal/disk"
	"github.com/revkv/kv/internal/disk/crypt"
	repo "github.com/revkv/kv/internal/outer/repository"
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
	r.archiveKeyID = crypt.ArchiveKeyID(archive, r.task.Keys)
	plain, err := crypt.OpenArchive(archive, r.task.Keys)
	if errors.Is(err, kv.ErrCorrupt) {
		source := Backup{name: name, Title: name, Archive: archive}
		return nil, source.Explain(err)
	}
	return plain, err
}

// An Encryption says whether a directory or a backup is encrypted, as text and for --json.
type Encryption struct {
	Encrypted bool   `json:"encrypted"`
	KeyID     string `json:"key_id,omitempty"`
}

func (e Encryption) String() string {
	if !e.Encrypted {
		return "none"
	}
	return "with the key " + e.KeyID
}

// EncryptionOf returns the encryption of a directory, of a repository, or of the archive that
// [Reader.Decrypt] has just opened.
func (r *Reader) EncryptionOf(name string) (Encryption, error) {
	if name == paths.Stdio || !paths.IsDirectory(name) {
		return Encryption{r.archiveKeyID != "", r.archiveKeyID}, nil
	}
	fsys, err := r.FS(name)
	if repo.Is(name) {
		fsys, err = crypt.Repository(vfs.OS{}, name, r.task.Keys, false)
	}
	id := crypt.KeyID(fsys)
	return Encryption{id != "", id}, err
}

// isKeyLost reports whether err is a corruption whose advice applies to every kind of directory.
func isKeyLost(err error) bool { return errors.Is(err, crypt.ErrLostKey) }
