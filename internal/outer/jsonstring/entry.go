package jsonstring

import (
	"encoding/base64"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/jsonquote"
)

// A Style says how AppendEntry writes. The zero value is one line, without the escapes for HTML.
type Style struct {
	EscapeHTML bool // escape <, > and &, as json.Marshal does
	Indent     bool // write an element of an array that is indented by two spaces for each level
	OmitDelta  bool
}

// The levels of indentation of an entry in an array.
const (
	entryLevel = 1 + iota
	fieldLevel
	headerLevel
	headerValueLevel
)

// AppendEntry appends what encoding/json writes for kvjson.New(*e), without reflection and
// without a copy of the value (BenchmarkAppendEntry).
func AppendEntry(to []byte, e *kv.Entry, s Style) []byte {
	to = s.text(s.field(to, '{', `"bucket":`), e.Bucket)
	to = s.text(s.field(to, ',', `"key":`), e.Key)
	to = strconv.AppendUint(s.field(to, ',', `"revision":`), e.Revision, 10)
	to = s.text(s.field(to, ',', `"operation":`), e.Operation.String())
	to = appendTime(s.field(to, ',', `"created":`), e.Created)
	if !e.Expires.IsZero() {
		to = appendTime(s.field(to, ',', `"expires":`), e.Expires)
	}
	if !s.OmitDelta {
		to = strconv.AppendUint(s.field(to, ',', `"delta":`), e.Delta, 10)
	}
	if len(e.Headers) > 0 {
		to = s.headers(s.field(to, ',', `"headers":`), e.Headers)
	}
	switch {
	case e.Operation != kv.Put:
	case utf8.Valid(e.Value):
		to = jsonquote.AppendAs(s.field(to, ',', `"value":`), e.Value, s.quoting())
	default:
		to = append(s.field(to, ',', `"base64":`), '"')
		to = append(base64.StdEncoding.AppendEncode(to, e.Value), '"')
	}
	return append(s.newline(to, entryLevel), '}')
}

// headers appends an object with at least one name.
func (s Style) headers(to []byte, headers map[string][]string) []byte {
	const usualNames = 8 // are sorted on the stack
	names := make([]string, 0, usualNames)
	for name := range headers {
		names = append(names, name)
	}
	slices.Sort(names)
	before := byte('{')
	for _, name := range names {
		to = s.text(s.newline(append(to, before), headerLevel), name)
		to = s.headerValues(s.space(append(to, ':')), headers[name])
		before = ','
	}
	return append(s.newline(to, fieldLevel), '}')
}

func (s Style) headerValues(to []byte, values []string) []byte {
	switch {
	case values == nil:
		return append(to, "null"...)
	case len(values) == 0:
		return append(to, "[]"...)
	}
	before := byte('[')
	for _, value := range values {
		to = s.text(s.newline(append(to, before), headerValueLevel), value)
		before = ','
	}
	return append(s.newline(to, headerLevel), ']')
}

// field appends what precedes the value of a field: a brace or a comma, and the name with its colon.
func (s Style) field(to []byte, before byte, name string) []byte {
	to = s.newline(append(to, before), fieldLevel)
	return s.space(append(to, name...))
}

func (s Style) newline(to []byte, level int) []byte {
	const deepest = "\n        "
	if !s.Indent {
		return to
	}
	return append(to, deepest[:1+2*level]...)
}

func (s Style) space(to []byte) []byte {
	if !s.Indent {
		return to
	}
	return append(to, ' ')
}

func (s Style) text(to []byte, text string) []byte { return jsonquote.AppendAs(to, text, s.quoting()) }

func (s Style) quoting() *jsonquote.Quoting {
	if s.EscapeHTML {
		return jsonquote.HTMLSafe
	}
	return jsonquote.Standard
}

func appendTime(to []byte, t time.Time) []byte {
	return append(t.AppendFormat(append(to, '"'), time.RFC3339Nano), '"')
}
