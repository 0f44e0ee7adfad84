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

// A loader checks a file, compares it with a bucket, and writes the differences.
type loader struct {
	load.Options
	ttl                  time.Duration
	keep, remove, dryRun bool

	app    *app
	name   string
	input  load.Input
	file   *load.File
	limits backend.Limits

	checked
	result      loadDocument
	differences *ui.Table // the first ones, in a dry run
}

// checked is what the first reading of a file has found.
type checked struct {
	last    map[uint64]position // the last pair of each key by its hash, which takes less memory than the key
	pairs   int
	twice   int
	again   string  // about the first key that comes twice
	invalid []error // about the first keys that are not valid
	wrong   int     // how many there are
}

type position struct{ index, line int }

var seed = maphash.MakeSeed()

// check reads the file with add, or with a function that calls it, and rejects what the bucket would reject.
func (l *loader) check(add func(load.Pair) error) (err error) {
	if l.file, err = load.Open(l.input, l.name, l.Options); err != nil {
		return err
	}
	reset := func() { l.checked = checked{last: map[uint64]position{}} }
	if err := l.file.Each(reset, add); l.wrong == 0 || err != nil && err != errEnough {
		return err
	}
	err = errors.Join(l.invalid...)
	if more := l.wrong - len(l.invalid); more > 0 {
		err = hint(err, "and %s more", count(more, "key"))
	}
	return hint(err, "%s --encode-keys replaces other characters, for example @ by =40", keyRule)
}

// add remembers a pair.
func (l *loader) add(p load.Pair) error {
	// The rules for new keys do not apply to one that kv has written to the file, and that a server accepts.
	isListed := l.file.Format == load.KV && l.Prefix == "" && subject.CheckForeignKey(p.Key) == ""
	if e, ok := errors.AsType[*kv.KeyError](kv.CheckKey(p.Key)); ok && !isListed {
		const most = 5
		if l.wrong++; l.wrong <= most {
			reason := fmt.Sprintf("key %q: %s", ui.Cell([]byte(p.Text)), e.Reason)
			l.invalid = append(l.invalid, &load.LineError{Line: p.Line, Reason: reason, Try: [][]string{{"--encode-keys"}}})
		}
	}
	if err := l.limits.Check(backend.Write{Key: p.Key, Value: p.Value}); err != nil {
		return &load.LineError{Line: p.Line, Reason: err.Error()}
	}
	hash := maphash.String(seed, p.Key)
	if before, again := l.last[hash]; again && l.file.Format != load.KV { // whose files have the history of keys
		if err := l.file.CheckDuplicate(p, before.line); err != nil {
			return err
		}
		if l.twice++; l.twice == 1 {
			l.again = fmt.Sprintf("a key comes twice, and its last value counts: %s is in line %d and line %d", quoted(p.Text), before.line, p.Line)
		}
	}
	l.pairs++
	if l.last[hash] = (position{l.pairs, p.Line}); p.Value == nil {
		delete(l.last, hash)
	}
	return nil
}

// sync writes the differences between the file and a bucket, or collects them for a dry run.
func (l *loader) sync(p backend.Backend, b backend.Bucket) error {
	now := b
	if l.limits.TTL && l.ttl == 0 { // a server does not tell which keys expire, but the copy of its bucket does
		copied, err := p.Engine(l.app.ctx, b.Name())
		if err != nil {
			return err
		}
		now = backend.Local{Bucket: copied}
	}
	l.differences = l.app.ui.NewTable("Differences in bucket "+b.Name(), "", "Key", "Value", "Before")
	out := batch{write: func(writes []backend.Write) error { return l.write(now, b, writes) }}
	index := 0
	err := out.flush(l.file.Each(func() {}, func(p load.Pair) error {
		if index++; l.last[maphash.String(seed, p.Key)].index != index {
			return nil
		}
		w := backend.Write{Method: backend.Put, Key: p.Key, Value: p.Value, TTL: l.ttl, HasTTL: l.ttl > 0, AnyKey: kv.CheckKey(p.Key) != nil}
		if l.keep {
			w.Method = backend.Create
		}
		return out.add(w)
	}))
	if err != nil || !l.remove {
		return err
	}
	for e, err := range withPrefix(now.Entries(l.app.ctx, ">", kv.MetaOnly()), l.Prefix) {
		if _, inFile := l.last[maphash.String(seed, e.Key)]; err == nil && !inFile {
			err = out.add(backend.Write{Method: backend.Delete, Key: e.Key})
		}
		if err != nil {
			return err
		}
	}
	return out.flush(nil)
}

// write makes those writes that change something. They are all deletions, or none. A key that expires is written again,
// which renews it.
func (l *loader) write(now, b backend.Bucket, writes []backend.Write) error {
	const mostShown = 20
	entries, errs := make([]kv.Entry, len(writes)), make([]error, len(writes))
	var reads sync.WaitGroup // a server answers them together
	for i, w := range writes {
		reads.Go(func() { entries[i], errs[i] = now.Get(l.app.ctx, w.Key) })
	}
	reads.Wait()
	expires, total := l.ttl > 0 || b.Config().TTL > 0, &l.result.Written
	var changing []backend.Write
	for i, w := range writes {
		e, what := entries[i], "changed"
		switch {
		case isAny(errs[i], kv.ErrKeyNotFound, kv.ErrInvalidKey): // a listed one that the bucket does not have
			what = "new"
		case errs[i] != nil:
			return errs[i]
		case w.Method == backend.Delete:
			what, total = "deleted", &l.result.Deleted
		case l.keep, bytes.Equal(e.Value, w.Value) && !expires && e.Expires.IsZero():
			l.result.Unchanged++
			continue
		}
		if !l.dryRun {
			changing = append(changing, w)
		} else if l.result.Differences++; l.result.Differences <= mostShown {
			l.differences.Add(what, w.Key, ui.Cell(w.Value), ui.Cell(e.Value))
		}
	}
	done, err := b.WriteAll(l.app.ctx, changing)
	*total += done
	return err
}

// A loadDocument is the result of load as --json shows it.
type loadDocument struct {
	Bucket      string      `json:"bucket"`
	Format      load.Format `json:"format"`
	Keys        int         `json:"keys"`    // in the file
	Written     int         `json:"written"` // none in a dry run
	Deleted     int         `json:"deleted"`
	Unchanged   int         `json:"unchanged"`
	Differences int         `json:"differences,omitempty"` // to the bucket, in a dry run
	Notes       []string    `json:"notes,omitempty"`
}

// show shows what was loaded, and what was left out or guessed.
func (l *loader) show() error {
	a, r := l.app, &l.result
	r.Bucket, r.Format, r.Keys, r.Notes = a.bucket, l.file.Format, len(l.last), l.file.Notes()
	if l.twice > 1 {
		l.again += fmt.Sprintf(", and %d more", l.twice-1)
	}
	if l.twice > 0 {
		r.Notes = append(r.Notes, l.again)
	}
	if r.Keys == 0 {
		r.Notes = append(r.Notes, "the file has no keys")
	}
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

// A batch collects writes of different keys, because their order is not defined.
type batch struct {
	write  func([]backend.Write) error
	writes []backend.Write
	keys   map[string]bool
	bytes  int
}

func (b *batch) add(w backend.Write) (err error) {
	const mostWrites, mostBytes = 1000, 1 << 20 // that share a sync of the disk, except for the last value
	if b.keys[w.Key] || len(b.writes) == mostWrites || b.bytes > mostBytes {
		err = b.flush(nil)
	}
	if b.keys == nil {
		b.keys = map[string]bool{}
	}
	b.writes, b.keys[w.Key], b.bytes = append(b.writes, w), true, b.bytes+len(w.Value)
	return err
}

// flush writes the batch, unless there was an error.
func (b *batch) flush(err error) error {
	if err == nil {
		err = b.write(b.writes)
	}
	*b = batch{write: b.write}
	return err
}
