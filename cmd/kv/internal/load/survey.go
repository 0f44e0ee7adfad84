package load

import (
	"cmp"
	"errors"
	"hash/maphash"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
)

// The first record suggests the key and the format. If later ones contradict it, or it leads to an
// error, a survey of all records decides instead.

// These errors end a pass, so that a survey can run.
var (
	errKeyInDoubt    = errors.New("the guessed key may be wrong")
	errFormatInDoubt = errors.New("the file may not be an export")
)

// errSurveyed ends a survey early.
var errSurveyed = errors.New("the survey has seen enough")

// surveySize is how many further records a survey reads at first. It must not simply read all, or
// endless invalid input would never be rejected.
const surveySize = 100_000

// resolveDoubt runs the survey that the error of a pass requests, and then returns errRestart.
func (f *File) resolveDoubt(err error) error {
	switch err {
	case errKeyInDoubt:
		return cmp.Or(f.electKey(), errRestart)
	case errFormatInDoubt:
		return cmp.Or(f.confirmExport(), errRestart)
	}
	return err
}

// survey is Each for the first items themselves. It reports whether the file has no more.
func (f *File) survey(limit int, begin func(), observe func(item) error) (isComplete bool, err error) {
	err = f.read(func(t *textReader) error {
		remaining := limit
		f.pass = pass{observe: func(it item) error {
			if remaining == 0 {
				return errSurveyed
			}
			remaining--
			return observe(it)
		}}
		begin()
		return f.readPairs(t)
	})
	if err == errSurveyed {
		return false, nil
	}
	return true, err
}

// doubtKey returns err, unless the key field was guessed from the first object alone.
func (f *File) doubtKey(err error) error {
	if f.guessedKey != "" && f.electedKey == nil && !f.isTable() {
		return errKeyInDoubt
	}
	return err
}

// An election is what a survey has found about the first fields of the objects.
type election struct {
	objects int
	votes   map[string]int // how many objects begin with a field
	valid   []string       // those of these fields whose values are distinct, valid keys
}

// electKey selects the key among the fields with which the objects begin.
func (f *File) electKey() error {
	const growth = 8
	first := f.firstObject
	for limit := f.records + surveySize; ; limit *= growth {
		var e election
		isComplete, err := f.countVotes(&e, first, limit)
		if err == nil && len(e.valid) > 0 {
			e.valid, err = f.validKeys(e.valid, limit)
		}
		if err != nil {
			return err
		}
		if isComplete || len(e.valid) == 0 {
			return f.decide(&e, first.line)
		}
	}
}

// decide sets the elected key. If no field is valid, the next pass says why the most common one is
// not.
func (f *File) decide(e *election, line int) error {
	// A field with which few objects begin is more likely a sign that these lack their key.
	const smallestShare = 4
	if i := nameIndex(e.valid, f.Value); i >= 0 && f.Value != "" && len(e.valid) > 1 {
		e.valid = slices.Delete(e.valid, i, i+1)
	}
	switch {
	case len(e.valid) > 1:
		err := lineErrorf(line, "the objects begin with different fields, each of which could be the key: %s", listNames(e.valid))
		for _, name := range e.valid[:min(len(e.valid), maxSuggestions)] {
			err.suggest("--key", name)
		}
		return err
	case len(e.valid) == 1 && e.votes[e.valid[0]]*smallestShare >= e.objects:
		f.electedKey = &e.valid[0]
	default:
		names := append(e.valid, slices.Sorted(maps.Keys(e.votes))...) // the first of a tie wins
		f.electedKey = new(slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(e.votes[a], e.votes[b]) }))
	}
	if slices.Contains(e.valid, *f.electedKey) {
		f.rivals = f.rivalsOf(e)
	}
	return nil
}

// ElectedKey returns the key field if the objects begin with different fields, and otherwise "". It is
// valid after Each.
func (f *File) ElectedKey() string {
	if f.electedKey == nil {
		return ""
	}
	return *f.electedKey
}

// OverruledField returns the first field of the first object, if another one was elected against rivals.
// It is valid after Each.
func (f *File) OverruledField() (name string, ok bool) {
	name = f.firstObject.first
	return name, len(f.rivals) > 0 && name != f.ElectedKey()
}

// rivalsOf returns the fields with which objects begin, apart from the elected key.
func (f *File) rivalsOf(e *election) map[string]bool {
	rivals := map[string]bool{}
	for name := range e.votes {
		if name != f.ElectedKey() {
			rivals[name] = true
		}
	}
	return rivals
}

// EachRivalKey yields the keys that the objects would have, if another of their first fields had been
// elected.
func (f *File) EachRivalKey(yield func(field, key string)) error {
	defer func(checked pass) { f.pass = checked }(f.pass)
	_, err := f.survey(math.MaxInt, func() {}, func(it item) error {
		for name, value := range it.fields {
			if !f.rivals[name] {
				continue
			}
			key := strings.TrimSpace(keyText(value))
			if f.Encode {
				key = textkey.Encode(key)
			}
			yield(name, f.Prefix+key)
		}
		return nil
	})
	return err
}

// countVotes fills in an election. It takes each field for valid that the first object has too.
func (f *File) countVotes(e *election, first item, limit int) (isComplete bool, err error) {
	begin := func() { *e = election{votes: map[string]int{}} }
	isComplete, err = f.survey(limit, begin, func(it item) error {
		if name := it.find(keyField); name != "" {
			return f.mixedKeysError(name, first, it)
		}
		e.objects++
		if len(it.fields) > 0 {
			e.votes[it.first]++
		}
		return nil
	})
	e.valid = slices.DeleteFunc(first.names(), func(name string) bool { return e.votes[name] == 0 })
	return isComplete, err
}

// validKeys returns the fields whose values are distinct, valid keys.
func (f *File) validKeys(names []string, limit int) ([]string, error) {
	seed := maphash.MakeSeed()
	seen := map[string]map[uint64]bool{} // the hashes of the values of each remaining field
	begin := func() {
		for _, name := range names {
			seen[name] = map[uint64]bool{}
		}
	}
	_, err := f.survey(limit, begin, func(it item) error {
		for name, hashes := range seen {
			key := strings.TrimSpace(keyText(it.fields[name]))
			hash := maphash.String(seed, key)
			if key == "" || hashes[hash] || !f.Encode && kv.CheckKey(f.Prefix+key) != nil {
				delete(seen, name)
			}
			hashes[hash] = true
		}
		return nil
	})
	return slices.Sorted(maps.Keys(seen)), err
}

// A census is what a survey has found about the records that have the fields of Consul or etcd.
type census struct {
	origin      Format          // of the first record with such fields
	line        int             // of that record
	isEncoded   bool            // one of these records looks like base64 too
	hasOthers   bool            // a record lacks such fields
	undecodable map[Format]bool // a record lacks the base64 of an export
}

func (c *census) add(it item) error {
	for _, format := range []Format{Consul, Etcd} {
		c.undecodable[format] = c.undecodable[format] || !it.isDecodableAs(format)
	}
	origin := it.encodingOrigin()
	if origin == "" {
		c.hasOthers = true
		return nil
	}
	if c.origin == "" {
		c.origin = origin
		c.line = it.line
	}
	c.isEncoded = c.isEncoded || it.isEncodedAs(origin)
	return nil
}

// confirmExport decides whether a file is an export of Consul or etcd, as some of its records
// suggest.
func (f *File) confirmExport() error {
	var c census
	begin := func() { c = census{undecodable: map[Format]bool{}} }
	if _, err := f.survey(f.records+surveySize, begin, c.add); err != nil {
		return err
	}
	switch {
	case c.origin == "":
	case !c.hasOthers:
		f.Format = c.origin
	case c.undecodable[c.origin] && !c.isEncoded:
		f.Format = f.ordinaryFormat()
	default:
		return f.mixedOriginsError(c.line, c.origin)
	}
	f.isSurveyed = true
	return nil
}
