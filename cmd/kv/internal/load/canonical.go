package load

import (
	"bytes"
	"encoding/json"
	"strings"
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

// IsStoredAs reports whether a stored value is that of the pair, or its text in the file. The file
// can have white space that the stored value lacks.
func (p Pair) IsStoredAs(stored []byte) bool {
	switch {
	case bytes.Equal(p.Value, stored):
		return true
	case p.Spelling == "" || len(p.Spelling) < len(stored):
		return false
	case len(p.Spelling) == len(stored):
		return p.Spelling == string(stored)
	}
	var compact bytes.Buffer
	return json.Compact(&compact, []byte(p.Spelling)) == nil && bytes.Equal(compact.Bytes(), stored)
}

func isContainer(text []byte) bool { return len(text) > 0 && (text[0] == '{' || text[0] == '[') }

// spellingOf returns the text of an object or a list in a JSON file, and "" for any other value.
// plain is that text if the value is a result of a plainParser.
func spellingOf(value any, plain []byte) string {
	switch value := value.(type) {
	case container:
		if value.end-value.start == len(value.text) {
			return value.text
		}
		return strings.Clone(value.text[value.start:value.end]) // it must not keep its record
	case *node:
		if value.kind != scalar {
			return value.literal
		}
	case map[string]any, []any:
		return string(bytes.TrimSpace(plain))
	}
	return ""
}
