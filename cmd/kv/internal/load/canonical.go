package load

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Canonical returns a JSON object or array as a load stores it: compact, with sorted fields, and
// with uniform escapes. It returns nil for any other value.
func Canonical(value []byte) []byte {
	if len(value) > MaxValue || !isContainer(bytes.TrimSpace(value)) || !utf8.Valid(value) || !json.Valid(value) {
		return nil
	}
	return textOf(parseShallow(string(value)))
}

// IsStoredAs reports whether a stored value is that of the pair. A document can be spelled in
// another way there, as Go writes the fields of a struct in their own order.
func (p Pair) IsStoredAs(stored []byte) bool {
	return bytes.Equal(p.Value, stored) || p.IsDocument && bytes.Equal(p.Value, Canonical(stored))
}

func isContainer(text []byte) bool { return len(text) > 0 && (text[0] == '{' || text[0] == '[') }

// isNested reports whether a parsed value is an object or a list.
func isNested(value any) bool {
	switch value := value.(type) {
	case *node:
		return value.kind != scalar
	case container, map[string]any, []any:
		return true
	}
	return false
}
