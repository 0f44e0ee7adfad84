package loading

import (
	"errors"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/explain"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/base/subject"
)

// This file has the first pass of a loader, which checks a file and writes nothing.

const maxInvalidShown = 5

// A checkResult is what the first pass over a file has found.
type checkResult struct {
	last           map[uint64]position // the last pair of each key, by its hash to save memory
	pairs          int
	keys           int
	bytes          int64 // of the keys and values of all pairs
	largest        int   // the size of the largest value, with the headers of its line
	duplicates     int
	firstDuplicate string
	invalid        int     // the number of invalid keys
	firstInvalid   []error // the errors of the first ones

	edited *exportIndex // with --edited and --original
}

// A position locates a pair. Its index counts from 1.
type position struct{ index, line int }

var keySeed = maphash.MakeSeed()

func hashKey(key string) uint64 { return maphash.String(keySeed, key) }

// check is the first pass. The function each is checkPair, or calls it.
func (l *loader) check(each func(load.Pair) error) error {
	var err error
	if l.file == nil {
		l.file, err = load.Open(l.read, l.name, l.Options)
	} else {
		l.file, err = l.file.Reopen(l.Options)
	}
	if err != nil {
		return err
	}
	reset := func() {
		l.checkResult = checkResult{last: map[uint64]position{}}
		if l.Revisions {
			l.edited = newExportIndex(l.file, l.originalName == "")
		}
	}
	err = l.file.Each(reset, each)
	l.keys = len(l.last)
	switch {
	case err != nil && err != errTrialLimit:
		return err
	case l.invalid > 0:
		return l.invalidKeysError()
	case err != nil:
		return err
	case l.deleteOthers && l.file.Incomplete() != "":
		return fmt.Errorf("%s, so --delete would delete keys that its source still has", l.file.Incomplete())
	case l.deleteOthers && l.keys == 0:
		return errors.New("the file has no keys, and --delete would delete all")
	}
	return nil
}

func (l *loader) invalidKeysError() error {
	err := errors.Join(l.firstInvalid...)
	if more := l.invalid - len(l.firstInvalid); more > 0 {
		err = failure.Hint(err, "and %s more", ui.Count(more, "key"))
	}
	return failure.Hint(err, "%s --encode-keys replaces other characters, for example @ by =40", explain.KeyRule)
}

// checkPair rejects a pair that the bucket would reject, and records the position of its key.
func (l *loader) checkPair(p load.Pair) error {
	l.checkKey(p)
	w := l.writeOf(p)
	if !w.Deadline.IsZero() && !l.limits.TTL {
		return failure.Hint(fmt.Errorf("line %d has a deadline: %w", p.Line, l.limits.CheckTTL()), "--ttl 0 makes the values permanent.")
	}
	if err := l.limits.Check(w); err != nil {
		return &load.LineError{Line: p.Line, Reason: err.Error()}
	}
	if r := p.Revision; l.Revisions && r != nil && p.Value != nil && !r.Deadline.IsZero() && !l.limits.TTL {
		return fmt.Errorf("line %d has a deadline: %w", p.Line, l.limits.CheckTTL())
	}
	hash := hashKey(p.Key)
	if earlier, seen := l.last[hash]; seen && l.file.Format != load.KV { // whose files contain histories
		if err := l.file.CheckDuplicate(p, earlier.line); err != nil {
			return err
		}
		if l.duplicates == 0 {
			l.firstDuplicate = fmt.Sprintf("%s is in line %d and line %d", ui.Quoted(p.Text), earlier.line, p.Line)
		}
		l.duplicates++
	}
	l.pairs++
	l.bytes += int64(len(p.Key) + len(p.Value))
	size := len(p.Value)
	if p.Revision != nil {
		size += len(header.Encode(p.Revision.Headers))
	}
	l.largest = max(l.largest, size)
	if l.edited != nil {
		l.edited.add(p)
	}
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
		if strings.Trim(string(p.Value), "=") == "" { // it may be a further line of a secret, in base64
			reason = "the key, which has no value: " + e.Reason
		}
		l.firstInvalid = append(l.firstInvalid, &load.LineError{Line: p.Line, Reason: reason, Try: [][]string{{"--encode-keys"}}})
	}
}
