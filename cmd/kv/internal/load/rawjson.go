package load

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/revkv/kv/internal/outer/jsonstring"
)

// This file reads valid JSON without building a tree, which would take 25 times its size.

// A jsonText is a valid JSON value of less than 2 GiB.
type jsonText struct {
	text    string
	objects []span // in the order of their starts; skipping them keeps the time linear in the depth
	widest  int    // the most fields that an object and those around it have
}

type span struct{ start, end int32 }

// A container is an object or an array that has not been parsed.
type container struct {
	*jsonText
	start, end int
}

// A member is a field of an object.
type member struct {
	name       string // decoded
	start, end int32  // of the value
}

// A rawJSON is json.RawMessage as a string, whose parts need no copies.
type rawJSON string

// UnmarshalJSON implements json.Unmarshaler.
func (r *rawJSON) UnmarshalJSON(text []byte) error {
	*r = rawJSON(text)
	return nil
}

// parseShallow parses valid JSON in UTF-8 like ui.Parse, but returns an object or an array as a
// container.
func parseShallow(text string) any {
	t := &jsonText{text: strings.TrimSpace(text)}
	if t.text[0] == '{' || t.text[0] == '[' {
		t.findObjects()
	}
	return t.value(0, len(t.text))
}

func (t *jsonText) findObjects() {
	type openObject struct{ index, outerFields int }
	var open []openObject
	fields := 0 // of the open objects so far
	t.objects = make([]span, 0, min(strings.Count(t.text, "{"), len(t.text)/len("{},")+1))
	for at := 0; at < len(t.text); at++ {
		switch t.text[at] {
		case '"':
			at = t.stringEnd(at) - 1
		case ':':
			fields++
			t.widest = max(t.widest, fields)
		case '{':
			open = append(open, openObject{len(t.objects), fields})
			t.objects = append(t.objects, span{start: int32(at)})
		case '}':
			closed := open[len(open)-1]
			open = open[:len(open)-1]
			t.objects[closed.index].end = int32(at + 1)
			fields = closed.outerFields
		}
	}
}

func (t *jsonText) stringEnd(start int) int {
	for at := start + 1; ; {
		quote := at + strings.IndexByte(t.text[at:], '"')
		backslashes := 0
		for t.text[quote-1-backslashes] == '\\' {
			backslashes++
		}
		at = quote + 1
		if backslashes%2 == 0 {
			return at
		}
	}
}

func (t *jsonText) objectEnd(start int) int {
	i, _ := slices.BinarySearchFunc(t.objects, int32(start), func(s span, start int32) int { return cmp.Compare(s.start, start) })
	return int(t.objects[i].end)
}

// valueEnd returns where the value of a member ends.
func (t *jsonText) valueEnd(start int) int {
	depth := 0 // of arrays
	for at := start; ; {
		switch c := t.text[at]; {
		case depth == 0 && (c == ',' || c == '}' || isJSONSpace(c)):
			return at
		case c == '"':
			at = t.stringEnd(at)
		case c == '{':
			at = t.objectEnd(at)
		case c == '[':
			depth++
			at++
		case c == ']':
			depth--
			at++
		default:
			at++
		}
	}
}

func isJSONSpace(c byte) bool { return c == ' ' || c == '\n' || c == '\t' || c == '\r' }

// nextToken skips white space, commas and colons.
func (t *jsonText) nextToken(at int) int {
	for isJSONSpace(t.text[at]) || t.text[at] == ',' || t.text[at] == ':' {
		at++
	}
	return at
}

// members appends the members of an object, in the order of the text.
func (t *jsonText) members(to []member, start int) []member {
	for at := t.nextToken(start + 1); t.text[at] != '}'; at = t.nextToken(at) {
		nameEnd := t.stringEnd(at)
		name := unquote(t.text[at:nameEnd])
		valueStart := t.nextToken(nameEnd)
		at = t.valueEnd(valueStart)
		to = append(to, member{name, int32(valueStart), int32(at)})
	}
	return to
}

// unquote decodes a valid string like encoding/json, without its copies of the text.
func unquote(quoted string) string {
	const escapes, escaped = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	rest := quoted[1 : len(quoted)-1]
	if strings.IndexByte(rest, '\\') < 0 {
		return rest
	}
	var text strings.Builder
	text.Grow(len(rest))
	for {
		before, after, hasEscape := strings.Cut(rest, `\`)
		text.WriteString(before)
		switch {
		case !hasEscape:
			return text.String()
		case after[0] == 'u':
			var r rune
			r, rest = cutUnicodeEscape(rest[len(before):])
			text.WriteRune(r)
		default:
			text.WriteByte(escaped[strings.IndexByte(escapes, after[0])])
			rest = after[1:]
		}
	}
}

// cutUnicodeEscape decodes the escape at the start of a valid string, or a surrogate pair of them.
func cutUnicodeEscape(text string) (r rune, rest string) {
	const length = len(`\u0000`)
	unitAt := func(text string) rune {
		unit, _ := strconv.ParseUint(text[len(`\u`):length], 16, 16) // it is valid
		return rune(unit)
	}
	r, rest = unitAt(text), text[length:]
	if !utf16.IsSurrogate(r) || !strings.HasPrefix(rest, `\u`) {
		return r, rest
	}
	if pair := utf16.DecodeRune(r, unitAt(rest)); pair != utf8.RuneError {
		return pair, rest[length:]
	}
	return utf8.RuneError, rest
}

func (t *jsonText) value(start, end int) any {
	switch t.text[start] {
	case '{', '[':
		return container{t, start, end}
	case '"':
		return unquote(t.text[start:end])
	case 't':
		return true
	case 'f':
		return false
	case 'n':
		return nil
	}
	return json.Number(t.text[start:end])
}

// fieldsOf returns the fields of a parsed value, or nil if it is not an object. The name of the
// first one is known only in a container.
func fieldsOf(value any) (fields map[string]any, first string) {
	c, isContainer := value.(container)
	if !isContainer || c.text[c.start] != '{' {
		fields, _ = value.(map[string]any)
		return fields, ""
	}
	const usualFields = 16
	members := c.members(make([]member, 0, usualFields), c.start)
	fields = make(map[string]any, len(members))
	for _, m := range members {
		fields[m.name] = c.value(int(m.start), int(m.end))
	}
	if len(members) > 0 {
		first = members[0].name
	}
	return fields, first
}

// memory estimates what loading the value takes.
func (c container) memory() budget {
	return budget(len(c.text)*valueCopies + len(c.objects)*objectCost + c.widest*fieldCost)
}

// MarshalJSON implements json.Marshaler.
func (c container) MarshalJSON() ([]byte, error) { return c.appendTo(nil), nil }

// appendTo appends ui.Compact of the parsed value.
func (c container) appendTo(to []byte) []byte {
	e := compactor{jsonText: c.jsonText, out: slices.Grow(to, c.end-c.start)}
	e.write(c.start, c.end)
	return e.out
}

// A compactor removes white space, sorts the fields of objects, and encodes strings uniformly.
type compactor struct {
	*jsonText
	out   []byte
	stack []member // of the objects that are being written
}

func (e *compactor) write(start, end int) {
	for at := start; at < end; {
		switch c := e.text[at]; {
		case c == '{':
			e.writeObject(at)
			at = e.objectEnd(at)
		case c == '"':
			stringEnd := e.stringEnd(at)
			e.out = jsonstring.Append(e.out, unquote(e.text[at:stringEnd]))
			at = stringEnd
		case isJSONSpace(c):
			at++
		default:
			e.out = append(e.out, c)
			at++
		}
	}
}

func (e *compactor) writeObject(start int) {
	outer := len(e.stack)
	e.stack = e.members(e.stack, start)
	members := e.stack[outer:]
	slices.SortFunc(members, func(a, b member) int { // the last of equal names comes first
		return cmp.Or(strings.Compare(a.name, b.name), cmp.Compare(b.start, a.start))
	})
	members = slices.CompactFunc(members, func(a, b member) bool { return a.name == b.name })
	e.out = append(e.out, '{')
	for i, m := range members {
		if i > 0 {
			e.out = append(e.out, ',')
		}
		e.out = append(jsonstring.Append(e.out, m.name), ':')
		e.write(int(m.start), int(m.end))
	}
	e.out = append(e.out, '}')
	e.stack = e.stack[:outer]
}
