package load

import "strings"

// If the first object has no field "key", its first field is the key. Scripts rely on that, so later
// objects never select another key. If they suggest one, the user gets a note.

// A dissent is the objects that suggest another key than the guessed one.
type dissent struct {
	objects int
	line    int    // of the first one
	field   string // that it suggests
}

// checkGuess compares a later object with the guessed key.
func (f *File) checkGuess(it item) error {
	suggested := it.first
	if name := it.find(keyField); name != "" {
		if f.refutesGuess(it) {
			return f.mixedKeysError(name, f.firstObject, it)
		}
		suggested = name
	}
	if suggested == f.firstObject.first {
		return nil
	}
	if f.dissent.objects == 0 {
		f.dissent = dissent{line: it.line, field: suggested}
	}
	f.dissent.objects++
	return nil
}

// refutesGuess reports whether a later object with the field "key" shows that the guess is wrong.
// It does if it lacks the guessed field, if that field is "value", or if it begins with "key" and
// the first object has a "value". Otherwise "key" is an optional field.
func (f *File) refutesGuess(later item) bool {
	guess := f.firstObject.first
	if _, hasGuess := later.fields[guess]; !hasGuess || isNamed(guess, valueField) {
		return true
	}
	return isNamed(later.first, keyField) && f.firstObject.find(valueField) != ""
}

func isNamed(field, name string) bool { return strings.EqualFold(trimName(field), name) }

// noteGuess says which field was taken for the key, and whether objects suggest another one.
func (f *File) noteGuess() {
	f.notef("the keys are those of %s, and each value is an object; --key and --value name other fields", f.guessedKey)
	if d := f.dissent; d.objects > 0 {
		f.notef("another field may be the key in %d of %d objects, such as %s in line %d", d.objects, f.records, quote(d.field), d.line)
	}
}
