package main

import (
	"cmp"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/load"
)

// A load leaves out what is appended to its file after the check. This file finds the two cases in
// which that is wrong: the last line was cut, or --delete would delete the key of an appended row.

// checkLastLine follows the writes, because a slow writer may only now have continued that line.
func (l *loader) checkLastLine() error {
	if l.file.HasRowAfterLast() { // the rest of the file does not matter
		return nil
	}
	return l.input.checkFinished()
}

// checkAppendedKeys fails if the bucket has a key that only appended rows have.
func (l *loader) checkAppendedKeys(b backend.Bucket) error {
	lookups := &batch{write: func(rows []backend.Write) error {
		errs := make([]error, len(rows))
		inParallel(len(rows), func(i int) { errs[i] = l.checkAbsent(b, rows[i].Key) })
		return cmp.Or(errs...)
	}}
	err := l.checkGrowth(func(key string) error {
		if _, isChecked := l.last[hashKey(key)]; isChecked {
			return nil
		}
		return lookups.add(backend.Write{Key: key})
	})
	if err != nil {
		return err
	}
	return lookups.flush()
}

func (l *loader) checkAbsent(b backend.Bucket, key string) error {
	_, err := b.Get(l.app.ctx, key)
	if isAny(err, kv.ErrKeyNotFound, kv.ErrInvalidKey) { // a missing foreign key is invalid
		return nil
	}
	return cmp.Or(err, errUnfinishedFile)
}

// checkAppendedEdits fails if an appended row has a key that counts as removed from the original.
func (e *editLoader) checkAppendedEdits() error {
	return e.checkGrowth(func(key string) error {
		if e.isRemoved(key) {
			return errUnfinishedFile
		}
		return nil
	})
}

// checkGrowth reads a file that has grown, and calls check with the key of each value: an appended
// entry of a document can come before checked ones. Of an export it skips the checked lines, whose keys
// a later line may delete. It runs only once, so that a load that has begun to delete finishes.
func (l *loader) checkGrowth(check func(key string) error) error {
	if l.dryRun || l.isGrowthChecked || l.file.HasRowAfterLast() {
		return nil
	}
	l.isGrowthChecked = true
	grown := l.input.withAppended(l.app.ctx)
	if grown == nil {
		return nil
	}
	var pairs int
	var checkErr error
	readErr := l.file.Continued(grown).Each(func() { pairs = 0 }, func(p load.Pair) error {
		pairs++
		if p.Value != nil && (pairs > l.pairs || l.file.Format != load.KV) {
			checkErr = check(p.Key)
		}
		return checkErr
	})
	if err := cmp.Or(checkErr, l.app.ctx.Err()); err != nil {
		return err
	}
	if readErr != nil { // the rest can have any key
		return errUnfinishedFile
	}
	return nil
}
