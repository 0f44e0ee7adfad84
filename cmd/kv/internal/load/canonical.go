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
	if bytes.Equal(p.Value, stored) {
		return true
	}
	return p.IsDocument && mayBeRespelled(p.Value, stored) && bytes.Equal(p.Value, Canonical(stored))
}

// mayBeRespelled spares most changed values the parsing (BenchmarkLoadOfBulkEdits). Without escapes,
// two spellings have the same bytes apart from white space.
func mayBeRespelled(a, b []byte) bool {
	return bytes.ContainsRune(a, '\\') || bytes.ContainsRune(b, '\\') || sumOfSquares(a) == sumOfSquares(b)
}

func sumOfSquares(text []byte) (sum uint64) {
	for _, c := range text {
		if c > ' ' {
			sum += uint64(c) * uint64(c)
		}
	}
	return sum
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
