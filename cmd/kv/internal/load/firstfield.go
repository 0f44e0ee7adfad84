package load

import (
	"hash/maphash"
	"strings"

	"github.com/revkv/kv"
)

// Without the field "key", the key is the first field of the first object. Scripts rely on that, so the
// other objects never select another key. They can only show that the first one is a mistake.

// minOpposition is how many objects must agree against the first one for that.
const minOpposition = 10

// A rival is the first field, other than the guessed key, with which an object begins.
type rival struct {
	name    string
	line    int
	objects int             // that do not begin with the guessed key
	keys    map[uint64]bool // the hashes of its values, as long as each object after the first has added one
}

var rivalSeed = maphash.MakeSeed()

// checkGuess compares a later object with the guessed key.
func (f *File) checkGuess(it item) error {
	if name := it.find(keyField); name != "" && (name == it.first || it.find(valueField) != "") {
		return f.mixedKeysError(name, f.firstObject, it)
	}
	if it.first == f.firstObject.first {
		return nil
	}
	r := &f.rival
	if r.objects == 0 {
		*r = rival{name: it.first, line: it.line, keys: map[uint64]bool{}}
	}
	r.objects++
	if it.first != r.name || !f.isRivalUnanimous() {
		return nil
	}
	key := strings.TrimSpace(keyText(it.fields[r.name]))
	if key != "" && (f.Encode || kv.CheckKey(f.Prefix+key) == nil) {
		r.keys[maphash.String(rivalSeed, key)] = true
	}
	return nil
}

// isRivalUnanimous reports whether all objects after the first have so far begun with the rival, and
// with distinct, valid keys.
func (f *File) isRivalUnanimous() bool { return len(f.rival.keys) == f.records-1 }

// finishGuess rejects a file whose first object stands alone, and notes any other disagreement.
func (f *File) finishGuess() error {
	r := f.rival
	if r.objects == 0 {
		return nil
	}
	isValue := f.value != wholeRecord && f.names[f.value] == r.name
	if f.isRivalUnanimous() && r.objects >= minOpposition && !isValue {
		first := f.firstObject
		e := lineErrorf(first.line, "the key is unclear: this object begins with %s, and all others with %s", quote(first.first), quote(r.name))
		return e.suggest("--key", r.name).suggest("--key", first.first)
	}
	f.notef("%d of %d objects begin with another field, such as %s in line %d", r.objects, f.records, quote(r.name), r.line)
	return nil
}
