package load

import (
	"cmp"
	"errors"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/revkv/kv"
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

// maxUniform is the number of further records after which a survey expects no other kind. Without it, endless
// invalid input would never be rejected.
const maxUniform = 100_000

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

// survey is Each for the items themselves.
func (f *File) survey(begin func(), observe func(item) error) error {
	err := f.read(func(t *textReader) error {
		f.pass = pass{observe: observe}
		begin()
		return f.readPairs(t)
	})
	if err == errSurveyed {
		return nil
	}
	return err
}

// doubtKey returns err, unless the key field was guessed from the first object alone.
func (f *File) doubtKey(err error) error {
	if f.guessedKey != "" && f.electedKey == nil && !f.isTable() {
		return errKeyInDoubt
	}
	return err
}

// electKey selects the field with which most objects begin. It fails if several first fields would
// make valid keys.
func (f *File) electKey() error {
	firstLine := f.firstObject.line
	votes, candidates, err := f.countFirstFields()
	if err == nil && len(candidates) > 1 {
		candidates, err = f.validKeys(candidates)
	}
	if err != nil {
		return err
	}
	if len(candidates) > 1 {
		e := lineErrorf(firstLine, "the objects begin with different fields, each of which could be the key: %s", listNames(candidates))
		for _, name := range candidates[:min(len(candidates), maxSuggestions)] {
			e.suggest("--key", name)
		}
		return e
	}
	names := append(candidates, slices.Sorted(maps.Keys(votes))...) // the first of a tie wins
	f.electedKey = new(slices.MaxFunc(names, func(a, b string) int { return cmp.Compare(votes[a], votes[b]) }))
	return nil
}

// countFirstFields returns how many objects begin with each field, and those of these fields that have
// text or a number in all objects.
func (f *File) countFirstFields() (votes map[string]int, everywhere []string, err error) {
	first := f.firstObject
	enough := f.records + maxUniform
	var objects int
	begin := func() {
		objects = 0
		votes = map[string]int{}
		everywhere = first.names()
	}
	err = f.survey(begin, func(it item) error {
		if len(it.fields) == 0 { // the file is invalid with any key
			everywhere = nil
			return errSurveyed
		}
		if name := it.find(keyField); name != "" {
			return f.mixedKeysError(name, first, it)
		}
		objects++
		votes[it.first]++
		everywhere = slices.DeleteFunc(everywhere, func(name string) bool { return keyText(it.fields[name]) == "" })
		if objects >= enough && (len(votes) == 1 || len(everywhere) == 0) {
			return errSurveyed
		}
		return nil
	})
	return votes, slices.DeleteFunc(everywhere, func(name string) bool { return votes[name] == 0 }), err
}

// validKeys returns the fields whose values are distinct, valid keys.
func (f *File) validKeys(names []string) ([]string, error) {
	seed := maphash.MakeSeed()
	seen := map[string]map[uint64]bool{} // the hashes of the values of each remaining field
	begin := func() {
		for _, name := range names {
			seen[name] = map[uint64]bool{}
		}
	}
	err := f.survey(begin, func(it item) error {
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

// confirmExport decides whether a file is the export that its first record resembles. It is ordinary
// JSON if other records do not resemble one, and no record proves it.
func (f *File) confirmExport() error {
	enough := f.records + maxUniform
	var records, others int
	var isProved bool
	begin := func() {
		records = 0
		others = 0
	}
	err := f.survey(begin, func(it item) error {
		records++
		isProved = it.provenOrigin() != ""
		if it.origin() == "" {
			others++
		}
		if isProved || records >= enough && others == 0 {
			return errSurveyed
		}
		return nil
	})
	f.isConfirmed = true
	if others > 0 && !isProved {
		f.Format = JSONL
		if f.shape == recordList {
			f.Format = JSON
		}
	}
	return err
}
