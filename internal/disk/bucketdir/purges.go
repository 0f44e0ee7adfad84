package bucketdir

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Even a short run replaces the manifest several times, and its list of purges can have 128 KiB. So a long list is
// stored in a file of its own, which is replaced only when the list changes, and before the manifest. The manifest
// then has a single entry that refers to that file.

const (
	purgesName     = "PURGES"
	tempPurgesName = purgesName + fsutil.TempSuffix

	maxInlinePurges = 64 // they take 2 KiB
	refersToFile    = -1 // the deadline of the entry that stands for the list
)

// loadPurges replaces the reference in a manifest by the list. If that cannot be read, the result is a full list
// without keys, which says that all purges so far are forgotten. A missing file is no error, because the backups of an
// earlier release lack it.
func loadPurges(fsys vfs.FS, dir string, m *format.Manifest) error {
	i := slices.IndexFunc(m.Purges, func(p format.Purge) bool { return p.Deadline == refersToFile })
	if i < 0 {
		return nil
	}
	latest := m.Purges[i].Created
	others := slices.Delete(m.Purges, i, i+1) // an earlier release has added them
	name := filepath.Join(dir, purgesName)
	data, err := fsutil.ReadFile(fsys, name, format.MaxManifest)
	var stored *format.Manifest
	if err == nil {
		stored, err = format.ParseManifest(name, data)
	}
	if err == nil && len(stored.Purges) > 0 && stored.Purges[0].Created >= latest {
		m.Purges = stored.Purges
	} else {
		m.Purges = slices.Repeat(format.Purges{{Created: latest}}, format.MaxPurges)
	}
	if len(others) > 0 {
		m.Purges = m.Purges.With(others)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// storePurges makes a long list of m durable in its file, and returns the manifest that refers to it. If the file
// cannot be written, as without a free inode, it returns m, which has the list itself.
func storePurges(fsys vfs.FS, dir string, m *format.Manifest) *format.Manifest {
	if len(m.Purges) <= maxInlinePurges {
		return m
	}
	name := filepath.Join(dir, purgesName)
	data, err := (&format.Manifest{Bucket: m.Bucket, Purges: m.Purges}).Encode()
	if err == nil && !holds(fsys, name, data) {
		if err = fsutil.ReplaceFile(fsys, name, filepath.Join(dir, tempPurgesName), data, nil); err == nil {
			err = vfs.SyncDir(fsys, dir)
		}
	}
	if err != nil {
		return m
	}
	abridged := *m
	abridged.Purges = format.Purges{{Created: m.Purges[0].Created, Deadline: refersToFile}}
	return &abridged
}

// holds reports whether a file has some contents, and is not encrypted with an earlier key.
func holds(fsys vfs.FS, name string, data []byte) bool {
	f, err := fsys.Open(name)
	if err != nil {
		return false
	}
	defer fsutil.CloseQuietly(f)
	stored := make([]byte, len(data)+1)
	n, err := f.ReadAt(stored, 0)
	return err == io.EOF && bytes.Equal(stored[:n], data) && !crypt.IsOutdated(f)
}

// removePurges removes the file PURGES if the durable manifest m has a long list itself, because storePurges has
// failed. The outdated file can have the hashes of shredded keys.
func removePurges(fsys vfs.FS, dir string, m *format.Manifest) {
	if len(m.Purges) > maxInlinePurges {
		_ = fsys.Remove(filepath.Join(dir, purgesName)) // the next manifest replaces or removes it
	}
}
