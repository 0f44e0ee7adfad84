package ui

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Printable returns text with an escape such as \u001b for each character that controls the terminal or the text
// around it, except tabs and line feeds. Spaces of all kinds, soft hyphens and joiners stay: they are parts of words.
func Printable(s string) string {
	var b strings.Builder
	for _, r := range s {
		if !unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp) || strings.ContainsRune("\n\t\u00ad\u200c\u200d", r) {
			b.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&b, `\u%04x`, unit)
		}
	}
	return b.String()
}

// IsText reports whether a value is text. It can have the control characters that texts have, such as a form feed or the
// colors of a terminal.
func IsText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool {
		return r < ' ' && !strings.ContainsRune("\a\b\t\n\v\f\r\x1b", r) || r == 0x7f
	})
}

// Value returns a value as text, or in base64 if it is binary.
func Value(value []byte) string {
	if IsText(value) {
		return strings.ReplaceAll(string(value), "\r\n", "\n")
	}
	return base64.StdEncoding.EncodeToString(value)
}

// Cell returns a value for a table. Only the beginning and the end of a long one are left.
func Cell(value []byte) string {
	const longest, end = 40, 15
	runes := []rune(Value(value))
	if len(runes) <= longest {
		return string(runes)
	}
	return string(runes[:end]) + "..." + string(runes[len(runes)-end:])
}

// Parse returns a value as a document of JSON, whose numbers keep their digits, or nil if it begins with none.
func Parse(value []byte) (document any) {
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	_ = d.Decode(&document) // a syntax error leaves it nil
	return document
}

// Compact returns a text or a parsed document as JSON. Equal ones give equal bytes.
func Compact(document any) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(document) // these have no errors
	return bytes.TrimSpace(b.Bytes())
}

// Time returns a local time.
func Time(t time.Time) string { return t.Local().Format(time.DateTime) }
