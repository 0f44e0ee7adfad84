// Package jsonstring writes and reads the strings of JSON as encoding/json does, for code that
// handles a million lines at a time (BenchmarkWriter and BenchmarkReader in package jsonl).
//
// The kv command uses [Append] and [Cut], so they keep their types and meanings.
package jsonstring

import (
	"strings"
	"unicode/utf8"
)

// The characters that have a short escape, and the letters of those escapes.
const (
	escaped = "\"\\\b\f\n\r\t"
	letters = `"\bfnrt`
)

// isLiteral says which bytes are a character that stands for itself in a string.
var isLiteral = func() (table [256]bool) {
	for c := ' '; c < utf8.RuneSelf; c++ {
		table[c] = c != '"' && c != '\\'
	}
	return table
}()

// literals returns the length of the prefix of text that consists of such bytes.
func literals[T string | []byte](text T) int {
	for i := range len(text) {
		if !isLiteral[text[i]] {
			return i
		}
	}
	return len(text)
}

// Append appends text in quotes, as a json.Encoder without the escapes for HTML writes it. An
// invalid byte becomes the escape \ufffd, whichever form the version of Go prefers.
func Append[T string | []byte](to []byte, text T) []byte {
	to = append(to, '"')
	for {
		n := literals(text)
		to = append(to, text[:n]...)
		text = text[n:]
		if len(text) == 0 {
			return append(to, '"')
		}
		r, size := utf8.DecodeRuneInString(string(text[:min(len(text), utf8.UTFMax)]))
		to = appendRune(to, r, size)
		text = text[size:]
	}
}

// appendRune appends a character that is not literal, given its size in the text.
func appendRune(to []byte, r rune, size int) []byte {
	const hex = "0123456789abcdef"
	if size > 1 && r != '\u2028' && r != '\u2029' { // JavaScript takes these two for line ends
		return utf8.AppendRune(to, r)
	}
	if i := strings.IndexRune(escaped, r); i >= 0 {
		return append(to, '\\', letters[i])
	}
	return append(to, '\\', 'u', hex[r>>12], hex[r>>8&0xf], hex[r>>4&0xf], hex[r&0xf])
}

// Cut returns the string at the start of data, and the rest. It is not ok if the string is invalid,
// is not UTF-8, or has an escape such as \u00e9. The caller then asks encoding/json.
func Cut(data []byte) (text string, rest []byte, ok bool) {
	if len(data) == 0 || data[0] != '"' {
		return "", nil, false
	}
	data = data[1:]
	var unescaped []byte // the text before data
	for n := 0; ; {
		n += literals(data[n:])
		switch {
		case n == len(data):
			return "", nil, false
		case data[n] == '"' && unescaped == nil:
			return string(data[:n]), data[n+1:], true
		case data[n] == '"':
			return string(append(unescaped, data[:n]...)), data[n+1:], true
		case data[n] == '\\' && n+1 < len(data):
			i := strings.IndexByte(letters, data[n+1])
			if i < 0 {
				return "", nil, false
			}
			if unescaped == nil {
				unescaped = make([]byte, 0, usualLength)
			}
			unescaped = append(append(unescaped, data[:n]...), escaped[i])
			data = data[n+2:]
			n = 0
		default:
			_, size := utf8.DecodeRune(data[n:])
			if size == 1 { // a control character, or invalid
				return "", nil, false
			}
			n += size
		}
	}
}

// usualLength is the length up to which Cut unescapes a string on the stack.
const usualLength = 512
