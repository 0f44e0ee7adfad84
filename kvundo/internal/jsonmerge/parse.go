package jsonmerge

import (
	"bytes"
	"encoding/json"
	"strings"
	"unicode/utf8"
)

// This file splits text that json.Valid has accepted, so it checks no syntax. A json.Decoder does
// not report the white space around its tokens, which a merge has to keep.

const whiteSpace = " \t\r\n"

// An object is the text of a JSON object in pieces.
type object struct {
	opening, closing []byte // the braces, with the white space before them and at the end
	size             int    // of the text
	fields           []field
	places           map[string]int // of the fields by their names; nil if there are few
}

// fewFields is the number of fields up to which a linear search is faster than building a map
// (BenchmarkRevertMerge of the command).
const fewFields = 16

// get returns the value of a field, or nil.
func (o *object) get(name string) []byte {
	if o.places != nil {
		if i, found := o.places[name]; found {
			return o.fields[i].value
		}
		return nil
	}
	for i := range o.fields {
		if o.fields[i].name == name {
			return o.fields[i].value
		}
	}
	return nil
}

func (o *object) add(f field) {
	o.fields = append(o.fields, f)
	if len(o.fields) <= fewFields {
		return
	}
	if o.places == nil {
		o.places = map[string]int{}
	}
	for i := len(o.places); i < len(o.fields); i++ {
		o.places[o.fields[i].name] = i
	}
}

// A field is the text from one value of an object to the end of the next.
type field struct {
	name        string
	beforeComma []byte // white space
	label       []byte // the name and the colon, with the white space around them
	value       []byte
}

// parseObject returns nil unless text is an object without duplicate names.
func parseObject(text []byte) *object {
	const usualFields = 6
	at := skipSpace(text, 0)
	if at == len(text) || text[at] != '{' {
		return nil
	}
	at++
	o := &object{opening: text[:at], size: len(text), fields: make([]field, 0, usualFields)}
	for next := skipSpace(text, at); text[next] != '}'; next = skipSpace(text, at) {
		var f field
		if text[next] == ',' {
			f.beforeComma = text[at:next]
			at = next + 1
		}
		nameStart := skipSpace(text, at)
		nameEnd := skipString(text, nameStart)
		colon := skipSpace(text, nameEnd)
		valueStart := skipSpace(text, colon+1)
		f.name = unquote(text[nameStart:nameEnd])
		f.label = text[at:valueStart]
		if o.get(f.name) != nil {
			return nil
		}
		at = skipValue(text, valueStart)
		f.value = text[valueStart:at]
		o.add(f)
	}
	o.closing = text[at:]
	return o
}

// cutElement takes the text of an array from its bracket or a comma on. It returns the next element
// and the text after it, or nil at the end of the array.
func cutElement(text []byte) (element, rest []byte) {
	if text[0] == ']' {
		return nil, nil
	}
	start := skipSpace(text, 1)
	if text[start] == ']' {
		return nil, nil
	}
	end := skipValue(text, start)
	return text[start:end], text[skipSpace(text, end):]
}

// unquote returns the content of a JSON string. Package json replaces each lone surrogate by the
// same character, so unquote leaves a string that may have one escaped, to keep it distinct.
func unquote(quoted []byte) string {
	content := quoted[1 : len(quoted)-1]
	if bytes.IndexByte(content, '\\') < 0 {
		return string(content)
	}
	var s string
	err := json.Unmarshal(quoted, &s)
	if err != nil || strings.Count(s, replacement) > countReplacements(content) {
		return string(quoted)
	}
	return s
}

// replacement is the character U+FFFD.
const replacement = string(utf8.RuneError)

// countReplacements returns how often the text of a string spells out that character, escaped or not.
func countReplacements(content []byte) int {
	text := strings.ReplaceAll(string(content), `\\`, "?") // an escaped backslash begins no escape
	return strings.Count(text, replacement) + strings.Count(strings.ToLower(text), `\ufffd`)
}

// skipSpace returns the offset of the first byte from at on that is not white space.
func skipSpace(text []byte, at int) int {
	for at < len(text) && text[at] <= ' ' {
		at++
	}
	return at
}

// skipString returns the end of the string that begins at an offset.
func skipString(text []byte, at int) int {
	for at++; text[at] != '"'; at++ {
		if text[at] == '\\' {
			at++
		}
	}
	return at + 1
}

// skipValue returns the end of the value that begins at an offset within an object or an array.
func skipValue(text []byte, at int) int {
	if first := text[at]; first != '"' && first != '{' && first != '[' {
		return at + bytes.IndexAny(text[at:], ",]}"+whiteSpace)
	}
	for depth := 0; ; {
		switch text[at] {
		case '"':
			at = skipString(text, at) - 1
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		at++
		if depth == 0 {
			return at
		}
	}
}
