package main

import (
	"fmt"
	"io"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A loader reads a file twice: first it checks every pair, and then it writes those that differ
// from the bucket.
type loader struct {
	load.Options
	ttl          time.Duration
	ttlGiven     bool
	keep         bool
	deleteOthers bool
	dryRun       bool
	originalName string // --original; see editLoader

	app        *app
	parseFlags func([]string) error // applies additional flags to Options
	name       string
	input      load.Input
	file       *load.File
	limits     backend.Limits

	checkResult
	lastPairs   []lastPair // in the order of the file
	isFilling   bool       // see fillsEmptyBucket
	result      loadDocument
	differences *ui.Table             // the first differences, in a dry run
	rewrites    func(key string) bool // if not nil, it selects the keys to write, changed or not

	// Effects that the user may not expect.
	lostTTL, lostHeaders, overwritten keyList
	keptNumbers                       keyList // see findRewrittenNumbers
	notDeleted                        int     // keys that only the original has
}

// run loads the file into the bucket.
func (l *loader) run() error {
	a := l.app
	var err error
	if l.limits, err = a.limits(); err != nil {
		return err
	}
	if l.ttl > 0 && !l.limits.TTL {
		return backend.ErrNoTTL
	}
	open := a.openTwice
	if l.Revisions {
		open = a.openExport
	}
	if l.input, err = open("load", l.name); err != nil {
		return err
	}
	if err := l.check(l.checkPair); err != nil {
		return inFile(l.name, fmt.Errorf("%w\nNothing was written.%s", err, l.advice(err)))
	}
	if l.Last > 0 { // the check has stopped early, but the writer of a pipe expects it to be read
		if _, err := io.Copy(io.Discard, l.input()); err != nil {
			return err
		}
	}
	apply := l.apply
	if l.Revisions {
		edits, err := l.newEditLoader()
		if err != nil {
			return hint(err, "Nothing was written.")
		}
		apply = edits.apply
	}
	a.beginPass() // not earlier, because parsers have their own budget of memory
	how := writing
	if l.dryRun {
		how = reading
	}
	err = a.withBucket(how, func(p backend.Backend, b backend.Bucket) error { return l.applyAndCount(p, b, apply) })
	if err != nil {
		return fmt.Errorf("%w%s%s", err, writtenBefore, count(l.result.Written, "key"))
	}
	if err := l.show(); err != nil {
		return err
	}
	return l.conflictError()
}
