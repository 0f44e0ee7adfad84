package main

import (
	"fmt"
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// If only some objects begin with a field, the file does not tell whether that field is optional, or is
// the key, which the others lack. With a wrong guess, --delete would replace all keys. So the guess is
// compared with the keys that exist. A file that begins with the guessed field is exempt: scripts rely on
// that field being the key, and another one can match by chance.

func (l *loader) doubtsKeyField() bool {
	_, isOverruled := l.file.OverruledField()
	return l.deleteOthers && isOverruled
}

// checkKeyField compares the guess of a plain load with the bucket.
func (l *loader) checkKeyField(b backend.Bucket) error {
	if l.Revisions || !l.doubtsKeyField() {
		return nil
	}
	existing := map[uint64]bool{}
	for e, err := range withPrefix(b.Entries(l.app.ctx, ">", kv.MetaOnly()), l.Prefix) {
		if err != nil {
			return err
		}
		existing[hashKey(e.Key)] = true
	}
	return l.compareKeyField(existing)
}

// checkKeyFieldOfEdits compares the guess with the original, which needs no permission for a listing.
func (e *editLoader) checkKeyFieldOfEdits() error {
	if !e.doubtsKeyField() {
		return nil
	}
	existing := map[uint64]bool{}
	for key := range e.original.last {
		existing[key] = true
	}
	return e.compareKeyField(existing)
}

// compareKeyField fails if the hashes of the existing keys show that another field is the key.
func (l *loader) compareKeyField(existing map[uint64]bool) error {
	kept := 0
	for key := range existing {
		if _, isInFile := l.last[key]; isInFile {
			kept++
		}
	}
	if kept == len(existing) {
		return nil
	}
	rival, matches, err := l.bestRival(existing)
	if err != nil {
		return namingChange(l.name, err)
	}
	if matches <= kept {
		return nil
	}
	elected := l.file.ElectedKey()
	err = fmt.Errorf("the objects suggest that field %q is the key, but more existing keys match %q", elected, rival)
	return hint(inFile(l.name, err), "--key %s keeps those keys, or names an object that lacks one. --key %s replaces them.",
		quoted(rival), quoted(elected))
}

// bestRival returns the other first field that matches the most existing keys, and their number.
func (l *loader) bestRival(existing map[uint64]bool) (rival string, matches int, err error) {
	matched := map[string]map[uint64]bool{} // by field
	err = l.file.EachRivalKey(func(field, key string) {
		hash := hashKey(key)
		if !existing[hash] {
			return
		}
		if matched[field] == nil {
			matched[field] = map[uint64]bool{}
		}
		matched[field][hash] = true
	})
	rival, _ = l.file.OverruledField() // it wins a tie
	matches = len(matched[rival])
	for _, field := range slices.Sorted(maps.Keys(matched)) {
		if len(matched[field]) > matches {
			rival = field
			matches = len(matched[field])
		}
	}
	return rival, matches, err
}
