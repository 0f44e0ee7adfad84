package main

import (
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// If only some objects begin with a field, the file does not tell whether that field is optional, or is
// the key, which the others lack. With a wrong guess, --delete would replace all keys. So the guess is
// compared with the keys that exist.

// checkKeyField compares the guess of a plain load with the bucket.
func (l *loader) checkKeyField(b backend.Bucket) error {
	if !l.deleteOthers || l.Revisions || l.file.ElectedKey() == "" {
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
	if !e.deleteOthers || e.file.ElectedKey() == "" {
		return nil
	}
	existing := map[uint64]bool{}
	for key := range e.original.last {
		existing[key] = true
	}
	return e.compareKeyField(existing)
}

// compareKeyField fails if more existing keys match the other first fields than the guessed one. It
// modifies the set of their hashes.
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
	var rival string
	matches := 0
	err := l.file.EachRivalKey(func(field, key string) {
		if existing[hashKey(key)] {
			delete(existing, hashKey(key)) // it counts once
			matches++
			rival = field
		}
	})
	if err != nil || matches <= kept {
		return namingChange(l.name, err)
	}
	err = fmt.Errorf("existing keys match field %q, but that is missing, repeated or invalid in some objects", rival)
	return hint(inFile(l.name, err), "To find them, use --key %s --dry-run. To replace the existing keys, use --key %s.",
		quoted(rival), quoted(l.file.ElectedKey()))
}
