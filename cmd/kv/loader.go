package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/subject"
)

const (
	maxInvalidShown     = 5
	maxDifferencesShown = 20
)

// A loader reads a file twice: first it checks every pair, and then it writes those that differ
// from the bucket.
type loader struct {
	load.Options
	ttl          time.Duration
	keep         bool
	deleteOthers bool
	dryRun       bool

	app        *app
	parseFlags func([]string) error // applies additional flags to Options
	name       string
	input      load.Input
	file       *load.File
	limits     backend.Limits

	checkResult
	result      loadDocument
	differences *ui.Table // the first differences, in a dry run
}

// A checkResult is what the first pass over a file has found.
type checkResult struct {
	last           map[uint64]position // the last pair of each key, by its hash to save memory
	pairs          int
	duplicates     int
	firstDuplicate string
	invalid        int     // the number of invalid keys
	firstInvalid   []error // the errors of the first ones
}

// A position locates a pair. Its index counts from 1.
type position struct{ index, line int }

var keySeed = maphash.MakeSeed()

func hashKey(key string) uint64 { return maphash.String(keySeed, key) }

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
	if l.input, err = a.openTwice("load", l.name); err != nil {
		return err
	}
	if err := l.check(l.checkPair); err != nil {
		return inFile(l.name, fmt.Errorf("%w\nNothing was written.%s", err, l.advice(err)))
	}
	how := writing
	if l.dryRun {
		how = reading
	}
	if err := a.withBucket(how, l.apply); err != nil {
		return fmt.Errorf("%w%s%s", err, writtenBefore, count(l.result.Written, "key"))
	}
	return l.show()
}

// check is the first pass. The function each is checkPair, or calls it.
func (l *loader) check(each func(load.Pair) error) error {
	var err error
	if l.file == nil {
		l.file, err = load.Open(l.input, l.name, l.Options)
	} else {
		l.file, err = l.file.Reopen(l.Options)
	}
	if err != nil {
		return err
	}
	reset := func() { l.checkResult = checkResult{last: map[uint64]position{}} }
	err = l.file.Each(reset, each)
	switch {
	case err != nil && err != errTrialLimit:
		return err
	case l.invalid > 0:
		return l.invalidKeysError()
	case err != nil:
		return err
	case l.deleteOthers && l.file.Incomplete() != "":
		return fmt.Errorf("%s, so --delete would delete keys that its source still has", l.file.Incomplete())
	case l.deleteOthers && len(l.last) == 0:
		return errors.New("the file has no keys, and --delete would delete all")
	}
	return nil
}

func (l *loader) invalidKeysError() error {
	err := errors.Join(l.firstInvalid...)
	if more := l.invalid - len(l.firstInvalid); more > 0 {
		err = hint(err, "and %s more", count(more, "key"))
	}
	return hint(err, "%s --encode-keys replaces other characters, for example @ by =40", keyRule)
}

// checkPair rejects a pair that the bucket would reject, and records the position of its key.
func (l *loader) checkPair(p load.Pair) error {
	l.checkKey(p)
	if err := l.limits.Check(l.writeOf(p)); err != nil {
		return &load.LineError{Line: p.Line, Reason: err.Error()}
	}
	hash := hashKey(p.Key)
	if earlier, seen := l.last[hash]; seen && l.file.Format != load.KV { // whose files contain histories
		if err := l.file.CheckDuplicate(p, earlier.line); err != nil {
			return err
		}
		if l.duplicates == 0 {
			l.firstDuplicate = fmt.Sprintf("%s is in line %d and line %d", quoted(p.Text), earlier.line, p.Line)
		}
		l.duplicates++
	}
	l.pairs++
	if p.Value == nil {
		delete(l.last, hash)
	} else {
		l.last[hash] = position{index: l.pairs, line: p.Line}
	}
	return nil
}

// checkKey records an invalid key. A key that kv itself has listed only needs to suit a server.
func (l *loader) checkKey(p load.Pair) {
	e, isInvalid := errors.AsType[*kv.KeyError](kv.CheckKey(p.Key))
	if !isInvalid || l.file.Format == load.KV && l.Prefix == "" && subject.CheckForeignKey(p.Key) == "" {
		return
	}
	l.invalid++
	if l.invalid <= maxInvalidShown {
		reason := fmt.Sprintf("key %q: %s", ui.Cell([]byte(p.Text)), e.Reason)
		l.firstInvalid = append(l.firstInvalid, &load.LineError{Line: p.Line, Reason: reason, Try: [][]string{{"--encode-keys"}}})
	}
}

// writeOf returns the write that stores a pair.
func (l *loader) writeOf(p load.Pair) backend.Write {
	w := backend.Write{Method: backend.Put, Key: p.Key, Value: p.Value, TTL: l.ttl, HasTTL: l.ttl > 0}
	w.AnyKey = kv.CheckKey(p.Key) != nil // checkKey has accepted it
	if l.keep {
		w.Method = backend.Create
	}
	return w
}

// apply is the second pass. It writes the differences, or collects them in a dry run.
func (l *loader) apply(p backend.Backend, b backend.Bucket) error {
	current := b
	if l.limits.TTL && l.ttl == 0 { // a server does not report which keys expire, but a copy does
		copied, err := p.Engine(l.app.ctx, b.Name())
		if err != nil {
			return err
		}
		current = backend.Local{Bucket: copied}
	}
	l.differences = l.app.ui.NewTable("Differences in bucket "+b.Name(), "", "Key", "Value", "Before")
	out := &batch{write: func(writes []backend.Write) error { return l.writeChanges(current, b, writes) }}
	index := 0
	err := l.file.Each(func() { index = 0 }, func(p load.Pair) error {
		index++
		if l.last[hashKey(p.Key)].index != index { // a later pair supersedes this one
			return nil
		}
		return out.add(l.writeOf(p))
	})
	if err != nil {
		return err
	}
	if err := out.flush(); err != nil || !l.deleteOthers {
		return err
	}
	return l.deleteMissing(current, out)
}

// deleteMissing deletes the keys that are not in the file.
func (l *loader) deleteMissing(current backend.Bucket, out *batch) error {
	for e, err := range withPrefix(current.Entries(l.app.ctx, ">", kv.MetaOnly()), l.Prefix) {
		if err != nil {
			return err
		}
		if _, listed := l.last[hashKey(e.Key)]; listed {
			continue
		}
		if err := out.add(backend.Write{Method: backend.Delete, Key: e.Key}); err != nil {
			return err
		}
	}
	return out.flush()
}

// writeChanges performs the writes to b that change a value or a deadline in current. Either all
// of them are deletions, or none is.
func (l *loader) writeChanges(current, b backend.Bucket, writes []backend.Write) error {
	entries, errs := make([]kv.Entry, len(writes)), make([]error, len(writes))
	var reads sync.WaitGroup // concurrent, so that they share the round trip to a server
	for i, w := range writes {
		reads.Go(func() { entries[i], errs[i] = current.Get(l.app.ctx, w.Key) })
	}
	reads.Wait()

	renews := l.ttl > 0 || b.Config().TTL > 0
	var changes []backend.Write
	for i, w := range writes {
		old, change := entries[i], "changed"
		switch {
		case isAny(errs[i], kv.ErrKeyNotFound, kv.ErrInvalidKey): // a missing foreign key is invalid
			change = "new"
		case errs[i] != nil:
			return errs[i]
		case w.Method == backend.Delete:
			change = "deleted"
		case l.keep, bytes.Equal(old.Value, w.Value) && !renews && old.Expires.IsZero():
			l.result.Unchanged++
			continue
		}
		if l.dryRun {
			l.addDifference(change, w, old)
		} else {
			changes = append(changes, w)
		}
	}
	done, err := b.WriteAll(l.app.ctx, changes)
	if len(changes) > 0 && changes[0].Method == backend.Delete {
		l.result.Deleted += done
	} else {
		l.result.Written += done
	}
	return err
}

func (l *loader) addDifference(change string, w backend.Write, old kv.Entry) {
	l.result.Differences++
	if l.result.Differences <= maxDifferencesShown {
		l.differences.Add(change, w.Key, ui.Cell(w.Value), ui.Cell(old.Value))
	}
}

// A loadDocument is the result of load with --json.
type loadDocument struct {
	Bucket      string      `json:"bucket"`
	Format      load.Format `json:"format"`
	Keys        int         `json:"keys"`    // in the file
	Written     int         `json:"written"` // 0 in a dry run
	Deleted     int         `json:"deleted"`
	Unchanged   int         `json:"unchanged"`
	Differences int         `json:"differences,omitempty"` // to the bucket, in a dry run
	Notes       []string    `json:"notes,omitempty"`
}

// notes returns what was omitted or assumed.
func (l *loader) notes() []string {
	notes := l.file.Notes()
	if l.duplicates > 0 {
		note := "a key comes twice, and its last value counts: " + l.firstDuplicate
		if l.duplicates > 1 {
			note += fmt.Sprintf(", and %d more", l.duplicates-1)
		}
		notes = append(notes, note)
	}
	if len(l.last) == 0 {
		notes = append(notes, "the file has no keys")
	}
	if l.dryRun && l.ttl > 0 && l.limits.ChangesTTL(l.ttl) { // withBucket reports it after writes
		notes = append(notes, l.app.explainTTL(l.ttl, l.limits.EffectiveTTL(l.ttl)))
	}
	return notes
}

// show prints the result.
func (l *loader) show() error {
	a, r := l.app, &l.result
	r.Bucket = a.bucket
	r.Format = l.file.Format
	r.Keys = len(l.last)
	r.Notes = l.notes()
	if a.json {
		return a.ui.JSON(r)
	}
	l.differences.ShowOf(r.Differences)
	for _, note := range r.Notes {
		a.ui.Remarkf("Note: %s", note)
	}
	text := fmt.Sprintf("Loaded %s into bucket %s", count(r.Written, "key"), r.Bucket)
	if r.Deleted > 0 {
		text += fmt.Sprintf(", deleted %d", r.Deleted)
	}
	switch {
	case l.dryRun:
		text = "Nothing was written"
	case r.Unchanged > 0 && l.keep:
		text += fmt.Sprintf(", and kept %d that existed", r.Unchanged)
	case r.Unchanged > 0:
		text += fmt.Sprintf(", and %d had their value already", r.Unchanged)
	}
	a.ui.Remarkf("%s", text)
	return nil
}
