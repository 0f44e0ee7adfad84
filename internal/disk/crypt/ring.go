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

	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A key file holds a wrapped bundle, and is stored in two copies. Its name has the IDs of its first
// data key and of the user's key, so a key change adds and removes files, but modifies none.
const (
	keySuffix  = ".key"
	copySuffix = ".copy" + keySuffix
	ringSuffix = ".ring" // for hasHistory: earlier releases skip this name, and would find the file corrupt
	idDigits   = 2 * idLen
)

// stem returns the name of the key files without their suffixes.
func (b bundle) stem() string {
	stem := b.data[0].id() + "-" + b.user.id()
	if b.hasHistory() {
		return stem + ringSuffix
	}
	return stem
}

// IsKeyFile reports whether a file name is that of a wrapped data key.
func IsKeyFile(name string) bool {
	const idsLen = idDigits + len("-") + idDigits
	if len(name) < idsLen {
		return false
	}
	if suffix := strings.TrimPrefix(name[idsLen:], ringSuffix); suffix != keySuffix && suffix != copySuffix {
		return false
	}
	return name[idDigits] == '-' && strings.Trim(name[:idDigits]+name[idDigits+1:idsLen], "0123456789abcdef") == ""
}

// dataID returns the ID of the first data key in a key file.
func dataID(name string) string { return name[:idDigits] }

// KeyFiles returns the names of the key files in a directory.
func KeyFiles(fsys vfs.FS, root string) ([]string, error) {
	names, err := fsys.List(root)
	return slices.DeleteFunc(names, func(name string) bool { return !IsKeyFile(name) }), err
}

// A ring holds the keys of a directory or a repository. It has several bundles only during a key
// change, or if key files of different ages or origins were copied into the directory.
type ring struct {
	vfs.FS
	root  string
	keys  Keys
	owner owner

	owning ctxsync.Mutex // is held while key files are written, and guards notice; taken before mu
	notice string        // reported to the user once the key files are durable

	mu        sync.Mutex        // guards the fields below, and is not held during I/O
	bundles   map[string]bundle // all that it has opened, by their stems
	data      map[string]Key    // their data keys, by ID
	earlier   map[string]bool   // the IDs of the data keys that a key change has superseded
	retired   map[string]bool   // the IDs of the user's keys that any key file has retired
	current   Key               // the data key for new files; nil in a reader, and while isPending
	isPending bool              // the disk was too full for the key files
}

func newRing(fsys vfs.FS, root string, keys Keys, o owner) *ring {
	return &ring{
		FS: fsys, root: root, keys: keys, owner: o,
		bundles: map[string]bundle{}, data: map[string]Key{}, earlier: map[string]bool{}, retired: map[string]bool{},
	}
}

// A keyFile is the result of reading a key file.
type keyFile struct {
	name string
	bundle
	err error
}

func (f keyFile) isOpen() bool    { return f.err == nil }
func (f keyFile) isForeign() bool { return errors.Is(f.err, store.ErrEncryptionKey) }

// isAhead reports whether the file results from a key change to a key that the user has not
// supplied.
func (f keyFile) isAhead() bool { return f.isForeign() && len(f.retired) > 0 }

// read reads the key files, and adds them to the ring. It skips those of another kind of owner, so
// that opening a repository as a directory reports neither corruption nor a wrong key.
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
	wrapped, err := fsutil.ReadFile(r.FS, path, maxWrappedLen)
	if err != nil {
		return keyFile{name: name, err: err}
	}
	b, err := r.keys.unwrap(path, wrapped, r.owner)
	r.add(b)
	return keyFile{name, b, err}
}

// add adds a result of unwrap.
func (r *ring) add(b bundle) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range b.retired {
		r.retired[id] = true
	}
	for i, data := range b.data {
		id := data.id()
		r.data[id] = data
		if i == 0 {
			r.bundles[b.stem()] = b
		} else {
			r.earlier[id] = true
		}
	}
}

// heads returns the bundles that no key change has superseded. r.mu is held.
func (r *ring) heads() (heads []bundle) {
	for _, stem := range slices.Sorted(maps.Keys(r.bundles)) {
		if !r.earlier[dataID(stem)] {
			heads = append(heads, r.bundles[stem])
		}
	}
	return heads
}

// present returns the bundle in use: the first of heads whose user key is not retired. r.mu is
// held.
func (r *ring) present() (_ bundle, found bool) {
	for _, b := range r.heads() {
		if !r.retired[b.user.id()] {
			return b, true
		}
	}
	return bundle{}, false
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
	if data := r.known(id); data != nil {
		return data, nil
	}
	files, err := r.read() // the key may have changed, or a restore may have replaced the directory
	if data := r.known(id); data != nil || err != nil {
		return data, err
	}
	for _, f := range files {
		if dataID(f.name) == id && f.isForeign() || f.isAhead() {
			return nil, otherKeyError(name)
		}
		if dataID(f.name) == id {
			err = f.err
		}
	}
	lost := &store.CorruptError{File: name, Reason: fmt.Sprintf("expected its key in a file %s-*.key, found none", id)}
	return nil, cmp.Or[error](err, lost)
}

// known returns the data key with an ID, or nil.
func (r *ring) known(id string) Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.data[id]
}

// isReplaced reports whether a key file is from before a change of the key.
func (r *ring) isReplaced(f keyFile) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.earlier[dataID(f.name)]
}

// damage implements [CheckKeyFiles].
func (r *ring) damage() (damage []error, _ error) {
	const remedy = "; the next writer replaces it from its copy"
	files, err := r.read()
	copies := map[string]int{}
	for _, f := range files {
		copies[dataID(f.name)]++
	}
	// A change adds and removes one file at a time.
	isChanging := slices.ContainsFunc(files, r.isReplaced) || slices.ContainsFunc(files, keyFile.isAhead)
	for _, f := range files {
		path := filepath.Join(r.root, f.name)
		switch {
		case fsutil.IsCorrupt(f.err):
			damage = append(damage, &store.CorruptError{File: path, Reason: "expected a wrapped key, found other bytes" + remedy})
		case !f.isOpen() && !f.isForeign():
			return nil, f.err
		case copies[dataID(f.name)] == 1 && !isChanging:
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

func (r *ring) keyRing() *ring { return r }

// ringOf returns the ring of a result of Dir or Repository, or nil if that does not encrypt.
func ringOf(fsys vfs.FS) *ring {
	if r, ok := fsys.(interface{ keyRing() *ring }); ok {
		return r.keyRing()
	}
	return nil
}

// CheckKeyFiles returns a store.CorruptError for each corrupt or missing key file.
func CheckKeyFiles(fsys vfs.FS) (damage []error, _ error) {
	if r := ringOf(fsys); r != nil {
		return r.damage()
	}
	return nil, nil
}

// KeyID returns the ID of the user's key that a directory or a repository has, or "" if it is not
// encrypted.
func KeyID(fsys vfs.FS) string {
	r := ringOf(fsys)
	if r == nil {
		return ""
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if b, found := r.present(); found {
		return b.user.id()
	}
	if heads := r.heads(); len(heads) > 0 { // only old key files could be opened, with a retired key
		return heads[0].user.id()
	}
	return ""
}

// Below returns the file system under the encryption, for its optional interfaces.
func Below(fsys vfs.FS) vfs.FS {
	if r := ringOf(fsys); r != nil {
		return r.FS
	}
	return fsys
}
