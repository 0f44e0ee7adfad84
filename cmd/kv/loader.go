package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"strings"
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
	result      loadDocument
	differences *ui.Table             // the first differences, in a dry run
	rewrites    func(key string) bool // if not nil, it selects the keys to write, changed or not

	// Effects that the user may not expect.
	lostTTL, lostHeaders, overwritten keyList
	notDeleted                        int // keys that only the original has
}

// A keyList counts keys, and remembers the first ones.
type keyList struct {
	n     int
	first []string
}

func (k *keyList) add(key string) {
	const maxShown = 5
	k.n++
	if k.n <= maxShown {
		k.first = append(k.first, quoted(key))
	}
}

func (k *keyList) String() string {
	names := strings.Join(k.first, ", ")
	if k.n > len(k.first) {
		names += ", ..."
	}
	return fmt.Sprintf("%s (%s)", count(k.n, "key"), names)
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
	if r := p.Revision; r != nil && p.Value != nil && !r.Deadline.IsZero() && !l.limits.TTL {
		return fmt.Errorf("line %d has a deadline: %w", p.Line, backend.ErrNoTTL)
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
func (l *loader) apply(_ backend.Backend, b backend.Bucket) error {
	l.startDifferences(b)
	first, second := l.writePairs, l.deleteMissing
	if _, evicts := b.(*evictingBucket); evicts { // or the markers would evict loaded keys
		first, second = second, first
	}
	if err := first(b); err != nil {
		return err
	}
	return second(b)
}

// writePairs writes the last pair of each key.
func (l *loader) writePairs(b backend.Bucket) error {
	revisions := map[string]uint64{} // of the pairs in the batch, if the file has any
	out := &batch{write: func(writes []backend.Write) error {
		defer clear(revisions)
		return l.writeChanges(b, writes, revisions)
	}}
	index := 0
	err := l.file.Each(func() { index = 0 }, func(p load.Pair) error {
		index++
		if l.last[hashKey(p.Key)].index != index { // a later pair supersedes this one
			return nil
		}
		if l.rewrites != nil && !l.rewrites(p.Key) {
			return nil
		}
		if err := out.add(l.writeOf(p)); err != nil {
			return err
		}
		if p.Revision != nil {
			revisions[p.Key] = p.Revision.Number
		}
		return nil
	})
	if err != nil {
		return err
	}
	return out.flush()
}

// deleteMissing deletes the keys that are not in the file, with --delete.
func (l *loader) deleteMissing(b backend.Bucket) error {
	if !l.deleteOthers {
		return nil
	}
	out := &batch{write: func(writes []backend.Write) error { return l.writeChanges(b, writes, nil) }}
	for e, err := range withPrefix(b.Entries(l.app.ctx, ">", kv.MetaOnly()), l.Prefix) {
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

// writeChanges performs the writes that change a value or a deadline. Either all of them are
// deletions, or none is. The revisions are those that the file has for the keys.
func (l *loader) writeChanges(b backend.Bucket, writes []backend.Write, revisions map[string]uint64) error {
	entries, errs := make([]kv.Entry, len(writes)), make([]error, len(writes))
	var reads sync.WaitGroup // concurrent, so that they share the round trip to a server
	for i, w := range writes {
		reads.Go(func() { entries[i], errs[i] = b.Get(l.app.ctx, w.Key) })
	}
	reads.Wait()

	cfg := b.Config()
	renews := l.ttl > 0 || cfg.TTL > 0 || l.rewrites != nil
	// In a plain bucket without limit markers, unchanged keys keep their TTLs.
	keepsTTLs := backend.IsPlain(b) && cfg.LimitMarkerTTL == 0
	var changes []backend.Write
	for i, w := range writes {
		old := entries[i]
		sameValue := bytes.Equal(old.Value, w.Value)
		switch {
		case isAny(errs[i], kv.ErrKeyNotFound, kv.ErrInvalidKey): // a missing foreign key is invalid
		case errs[i] != nil:
			return errs[i]
		case w.Method == backend.Delete:
		case l.keep, sameValue && !renews && (old.Expires.IsZero() || keepsTTLs):
			l.result.Unchanged++
			continue
		default:
			l.recordLosses(cfg, old, revisions[w.Key], sameValue)
		}
		if l.dryRun {
			l.addDifference(changeKind(w, old), w, old)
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

// recordLosses records what a write removes apart from the old value. The revision is that of the
// key in the file, or 0.
func (l *loader) recordLosses(cfg kv.Config, old kv.Entry, revision uint64, sameValue bool) {
	if !l.ttlGiven && !old.Expires.IsZero() && old.Expires.Sub(old.Created) != cfg.TTL {
		l.lostTTL.add(old.Key)
	}
	if len(old.Headers) > 0 {
		l.lostHeaders.add(old.Key)
	}
	if revision > 0 && old.Revision > revision && !sameValue {
		l.overwritten.add(old.Key)
	}
}

// changeKind says what a write does to the newest revision of its key.
func changeKind(w backend.Write, old kv.Entry) string {
	switch {
	case w.Method == backend.Delete:
		return "deleted"
	case old.Operation != kv.Put:
		return "new"
	}
	return "changed"
}

func (l *loader) startDifferences(b backend.Bucket) {
	l.differences = l.app.ui.NewTable("Differences in bucket "+b.Name(), "", "Key", "Value", "Before")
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
	Evicted     int         `json:"evicted,omitempty"`     // of the written and unchanged keys
	Differences int         `json:"differences,omitempty"` // to the bucket, in a dry run
	Notes       []string    `json:"notes,omitempty"`

	Conflicts []keyConflict `json:"conflicts,omitempty"` // with --edited and --original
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
	if l.result.Evicted > 0 {
		notes = append(notes, evictionNote(l.result.Evicted))
	}
	return append(notes, l.lossNotes()...)
}

// lossNotes describes the effects on the bucket that the user may not expect.
func (l *loader) lossNotes() (notes []string) {
	if l.lostTTL.n > 0 {
		notes = append(notes, "loading without --ttl removes the TTL of "+l.lostTTL.String())
	}
	if l.lostHeaders.n > 0 {
		notes = append(notes, "loading removes the headers of "+l.lostHeaders.String())
	}
	if l.overwritten.n > 0 {
		notes = append(notes, "loading overwrites newer revisions than the file has, of "+l.overwritten.String())
	}
	if len(notes) > 0 {
		notes = append(notes, "to write only the edited keys of an export, use --edited or --original")
	}
	if l.notDeleted > 0 {
		notes = append(notes, fmt.Sprintf("only the original has %s; --delete deletes such keys", count(l.notDeleted, "key")))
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
	case r.Unchanged > 0 && l.Revisions:
		text += fmt.Sprintf(", and left %d unchanged", r.Unchanged)
	case r.Unchanged > 0:
		text += fmt.Sprintf(", and %d had their value already", r.Unchanged)
	}
	a.ui.Remarkf("%s", text)
	return nil
}
