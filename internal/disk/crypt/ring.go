package crypt

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A key file holds a wrapped data key, and exists twice. It is named by the IDs of the data key and
// of the user's key, so a change of the key adds and removes files, but modifies none.
const (
	keySuffix  = ".key"
	copySuffix = ".copy" + keySuffix
	idDigits   = 2 * idLen
)

// IsKeyFile reports whether a file name is that of a wrapped data key.
func IsKeyFile(name string) bool {
	const stemLen = idDigits + len("-") + idDigits
	if len(name) < stemLen || name[stemLen:] != keySuffix && name[stemLen:] != copySuffix {
		return false
	}
	return name[idDigits] == '-' && strings.Trim(name[:idDigits]+name[idDigits+1:stemLen], "0123456789abcdef") == ""
}

// dataID returns the ID of the data key in a key file.
func dataID(name string) string { return name[:idDigits] }

// KeyFiles returns the names of the key files in a directory.
func KeyFiles(fsys vfs.FS, root string) ([]string, error) {
	names, err := fsys.List(root)
	return slices.DeleteFunc(names, func(name string) bool { return !IsKeyFile(name) }), err
}

// A ring holds the data keys of a directory or a repository. There are several only if files from
// several places were copied to one.
type ring struct {
	vfs.FS
	root  string
	keys  Keys
	owner owner

	mu      sync.Mutex     // guards the fields below, and is not held during I/O
	data    map[string]Key // by ID
	current Key            // for new files; nil until there is a data key
}

func newRing(fsys vfs.FS, root string, keys Keys, o owner) *ring {
	return &ring{FS: fsys, root: root, keys: keys, owner: o, data: map[string]Key{}}
}

// A keyFile is the result of reading a key file.
type keyFile struct {
	name string
	data Key // nil after an error
	err  error
}

func (f keyFile) isOpen() bool    { return f.err == nil }
func (f keyFile) isForeign() bool { return errors.Is(f.err, store.ErrEncryptionKey) }

// read reads the key files, and adds their data keys to the ring. It omits those of other owners: a
// repository that is mistaken for a directory is not corrupt, and has no other key.
func (r *ring) read() ([]keyFile, error) {
	const attempts = 3 // a writer that changes the key removes two files
	var files []keyFile
	for range attempts {
		names, err := KeyFiles(r.FS, r.root)
		if err != nil {
			return nil, err
		}
		files = files[:0]
		for _, name := range names {
			if f := r.readFile(name); !errors.Is(f.err, errOtherOwner) {
				files = append(files, f)
			}
		}
		if !slices.ContainsFunc(files, func(f keyFile) bool { return errors.Is(f.err, fs.ErrNotExist) }) {
			break
		}
	}
	return files, nil
}

func (r *ring) readFile(name string) keyFile {
	path := filepath.Join(r.root, name)
	wrapped, err := fsutil.ReadFile(r.FS, path, int64(wrappedLen))
	if err != nil {
		return keyFile{name: name, err: err}
	}
	data, err := r.keys.unwrap(path, wrapped, r.owner)
	if err == nil {
		r.add(data)
	}
	return keyFile{name, data, err}
}

func (r *ring) add(data Key) {
	id := data.id()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.data[id] = data
	if r.current == nil {
		r.current = data
	}
}

// load is like read, but fails if there are key files and the keys open none of them.
func (r *ring) load() ([]keyFile, error) {
	files, err := r.read()
	switch {
	case len(files) == 0, slices.ContainsFunc(files, keyFile.isOpen):
		return files, err
	case slices.ContainsFunc(files, keyFile.isForeign):
		return nil, otherKeyError(r.root)
	}
	for _, f := range files {
		if !fsutil.IsCorrupt(f.err) { // the file may be intact
			return nil, f.err
		}
	}
	return nil, lostKeyError(r.root)
}

// find returns the data key that the header of a file names.
func (r *ring) find(id, name string) (Key, error) {
	if data := r.known()[id]; data != nil {
		return data, nil
	}
	files, err := r.read() // a restore may have replaced the directory
	if data := r.known()[id]; data != nil || err != nil {
		return data, err
	}
	for _, f := range files {
		if dataID(f.name) == id && f.isForeign() {
			return nil, otherKeyError(name)
		}
		if dataID(f.name) == id {
			err = f.err
		}
	}
	lost := &store.CorruptError{File: name, Reason: fmt.Sprintf("expected its key in a file %s-*.key, found none", id)}
	return nil, cmp.Or[error](err, lost)
}

// known returns the data keys by their IDs.
func (r *ring) known() map[string]Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.data)
}

// own implements [Own].
func (r *ring) own(isNew bool) error {
	files, err := r.read()
	if err != nil {
		return err
	}
	if len(r.known()) == 0 {
		if _, err := r.load(); err != nil { // another process has been faster, with another key
			return err
		}
		if !isNew {
			return lostKeyError(r.root)
		}
		r.add(randomKey())
	}
	for id, data := range r.known() {
		if err := r.store(id, data, files); err != nil {
			return err
		}
	}
	// An earlier writer may have been killed before it has synced its files, or their removal.
	if isNew {
		return fsutil.ForceSyncDir(r.FS, r.root)
	}
	if err := vfs.SyncDir(r.FS, r.root); !fsutil.IsFull(err) { // as in store
		return err
	}
	return nil
}

// store gives a data key its two files for the user's first key, and then removes its other files,
// even corrupt ones. So a power cut leaves files for the first key, or for the previous one.
// The caller syncs the directory.
func (r *ring) store(id string, data Key, files []keyFile) error {
	stem := id + "-" + r.keys[0].id()
	wanted := []string{stem + keySuffix, stem + copySuffix}
	missing := slices.Clone(wanted)
	var obsolete []string
	for _, f := range files {
		switch {
		case !slices.Contains(wanted, f.name) && dataID(f.name) == id:
			obsolete = append(obsolete, f.name)
		case f.isOpen():
			missing = slices.DeleteFunc(missing, func(name string) bool { return name == f.name })
		}
	}
	temp := filepath.Join(r.root, keySuffix+fsutil.TempSuffix)
	for _, name := range missing {
		err := fsutil.ReplaceFile(r.FS, filepath.Join(r.root, name), temp, r.keys.wrap(data, r.owner), nil)
		if fsutil.IsFull(err) && len(missing) == 1 && obsolete == nil { // a full disk must open, so that it can be freed
			return nil
		}
		if err != nil {
			return err
		}
	}
	if obsolete == nil {
		return nil
	}
	if err := fsutil.ForceSyncDir(r.FS, r.root); err != nil {
		return err
	}
	for _, name := range obsolete {
		if err := r.FS.Remove(filepath.Join(r.root, name)); err != nil {
			return err
		}
	}
	return nil
}

// damage implements [CheckKeyFiles].
func (r *ring) damage() (damage []error, _ error) {
	const remedy = "; the next writer replaces it from its copy"
	files, err := r.read()
	copies := map[string]int{}
	for _, f := range files {
		copies[dataID(f.name)]++
	}
	for _, f := range files {
		path := filepath.Join(r.root, f.name)
		switch {
		case fsutil.IsCorrupt(f.err):
			damage = append(damage, &store.CorruptError{File: path, Reason: "expected a wrapped key, found other bytes" + remedy})
		case !f.isOpen() && !f.isForeign():
			return nil, f.err
		case copies[dataID(f.name)] == 1:
			damage = append(damage, &store.CorruptError{File: twinOf(path), Reason: "expected a wrapped key, found no file" + remedy})
		}
	}
	return damage, err
}

// twinOf returns the other one of two key files.
func twinOf(name string) string {
	if stem, isCopy := strings.CutSuffix(name, copySuffix); isCopy {
		return stem + keySuffix
	}
	return strings.TrimSuffix(name, keySuffix) + copySuffix
}

// A ringFS is a result of Dir or Repository that encrypts.
type ringFS interface{ keyRing() *ring }

func (r *ring) keyRing() *ring { return r }

// Own completes a change of the key, and replaces corrupt or missing key files. It creates a data
// key only if isNew. The holder of the lock calls it before it writes. Without encryption, it does
// nothing.
func Own(fsys vfs.FS, isNew bool) error {
	if r, ok := fsys.(ringFS); ok {
		return r.keyRing().own(isNew)
	}
	return nil
}

// CheckKeyFiles returns a store.CorruptError for each corrupt or missing key file.
func CheckKeyFiles(fsys vfs.FS) (damage []error, _ error) {
	if r, ok := fsys.(ringFS); ok {
		return r.keyRing().damage()
	}
	return nil, nil
}

// Below returns the file system under the encryption, for its optional interfaces.
func Below(fsys vfs.FS) vfs.FS {
	if r, ok := fsys.(ringFS); ok {
		return r.keyRing().FS
	}
	return fsys
}
