package load

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"slices"
	"sync"

	"github.com/revkv/kv/internal/outer/jsonstring"
)

// Canonical returns a JSON object or array as a load stores it: compact, with sorted fields, and
// with uniform escapes. It returns nil for any other value.
func Canonical(value []byte) []byte {
	if kind := jsontext.Value(value).Kind(); kind != '{' && kind != '[' {
		return nil
	}
	out, _ := format(value, nil) // nil if it is invalid
	return out
}

// format returns the canonical form of a value. If that is an object, it passes the name and the text
// of each field to onField, which can be nil. That saves a pass over a record (BenchmarkEach).
func format(value []byte, onField func(name, text []byte) error) ([]byte, error) {
	f := formatters.Get().(*formatter)
	if len(value) < sampleSize { // the pool must not keep large buffers
		defer formatters.Put(f)
	} else { // growing the members would double the peak of memory
		f.members = make([]member, 0, min(bytes.Count(value, []byte(`":`)), len(value)/len(`"":0,`)))
	}
	f.value = value
	f.input = *bytes.NewBuffer(value)
	f.decoder.Reset(&f.input, lastNameWins)
	f.members = f.members[:0]
	out, err := f.appendContainer(make([]byte, 0, len(value)), onField)
	if err != nil {
		return nil, err
	}
	if len(bytes.TrimLeft(value[f.decoder.InputOffset():], " \t\r\n")) > 0 {
		return nil, errors.New("text follows the value")
	}
	return out, nil
}

// A formatter writes the tokens of a decoder in canonical form. The library's ReorderRawObjects
// gives another form than stored values and exports have: it keeps duplicate names, and sorts by
// UTF-16.
type formatter struct {
	decoder jsontext.Decoder
	value   []byte
	input   bytes.Buffer // has value
	members []member     // of the open objects
	sorted  []byte       // is reused
}

var formatters = sync.Pool{New: func() any { return new(formatter) }} // see BenchmarkEach

// A member locates the text `"name":value,` in the output.
type member struct {
	start, colon, end int32
	hasEscape         bool // in its name
}

// name returns the name without quotes and escapes.
func (m member) name(out []byte) []byte {
	if m.hasEscape {
		return unquote(out[m.start:m.colon])
	}
	return out[m.start+1 : m.colon-1]
}

// appendValue appends the next value, and reports whether it is a string that may have an escape.
func (f *formatter) appendValue(out []byte) (_ []byte, hasEscape bool, err error) {
	if kind := f.decoder.PeekKind(); kind == '{' || kind == '[' {
		out, err = f.appendContainer(out, nil)
		return out, false, err
	}
	text, err := f.decoder.ReadValue()
	const lineSeparator = "\u2028" // it is escaped, like U+2029, which has the same first byte
	if bytes.IndexByte(text, '\\') >= 0 || bytes.IndexByte(text, lineSeparator[0]) >= 0 {
		return jsonstring.Append(out, unquote(text)), true, nil
	}
	return append(out, text...), false, err
}

func (f *formatter) appendContainer(out []byte, onField func(name, text []byte) error) ([]byte, error) {
	opening, err := f.decoder.ReadToken()
	if err != nil {
		return nil, err
	}
	kind := opening.Kind()
	out = append(out, byte(kind))
	outer := len(f.members)
	for hasMore(&f.decoder) {
		if kind == '[' {
			out, _, err = f.appendValue(out)
		} else {
			out, err = f.appendMember(out, onField)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, ',')
	}
	out = f.sort(out, f.members[outer:])
	f.members = f.members[:outer]
	closing, err := f.decoder.ReadToken()
	return append(bytes.TrimSuffix(out, []byte(",")), byte(closing.Kind())), err
}

// appendMember appends a field without its comma.
func (f *formatter) appendMember(out []byte, onField func(name, text []byte) error) (_ []byte, err error) {
	m := member{start: int32(len(out))}
	if out, m.hasEscape, err = f.appendValue(out); err != nil {
		return nil, err
	}
	m.colon = int32(len(out))
	afterName := f.decoder.InputOffset()
	if out, _, err = f.appendValue(append(out, ':')); err != nil {
		return nil, err
	}
	m.end = int32(len(out) + len(","))
	f.members = append(f.members, m)
	if onField == nil {
		return out, nil
	}
	text := f.value[afterName:f.decoder.InputOffset()]
	for text[0] <= ' ' || text[0] == ':' {
		text = text[1:]
	}
	return out, onField(m.name(out), text)
}

// sort orders the members with which out ends, and keeps the last one of each name.
func (f *formatter) sort(out []byte, members []member) []byte {
	isOrdered := true
	for i := 1; i < len(members) && isOrdered; i++ {
		isOrdered = bytes.Compare(members[i-1].name(out), members[i].name(out)) < 0
	}
	if isOrdered {
		return out
	}
	start := members[0].start
	slices.SortFunc(members, func(a, b member) int {
		if order := bytes.Compare(a.name(out), b.name(out)); order != 0 {
			return order
		}
		return int(b.start - a.start)
	})
	haveSameName := func(a, b member) bool { return bytes.Equal(out[a.start:a.colon], out[b.start:b.colon]) }
	f.sorted = slices.Grow(f.sorted[:0], len(out[start:]))
	for _, m := range slices.CompactFunc(members, haveSameName) {
		f.sorted = append(f.sorted, out[m.start:m.end]...)
	}
	return append(out[:start], f.sorted...)
}
