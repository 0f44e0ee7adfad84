package dirlock

import (
	"errors"
	"path/filepath"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// These are the hidden files in which the backup tools record facts about a database.
const (
	RepositoriesNote = ".repositories"    // the repositories that it has had
	RefusedNote      = ".refused"         // the repositories for which kvbackup.Start has refused it
	RefilledNote     = ".refilled"        // an operator has added saved keys to it
	RestoredNote     = ".restored"        // it is an earlier state on purpose
	ReplicasNote     = ".backup-replicas" // it belongs to the backup of a server
)

// removeNotes removes the notes about an earlier database of a directory, which "rm -rf dir/*" spares.
func removeNotes(fsys vfs.FS, dir string) (err error) {
	for _, name := range []string{RepositoriesNote, RefusedNote, RefilledNote, RestoredNote, ReplicasNote} {
		err = errors.Join(err, fsutil.RemoveIfExists(fsys, filepath.Join(dir, name)))
	}
	return err
}
