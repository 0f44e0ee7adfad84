package typed_test

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// A rewritten has a marshaler that writes a given text in place of its value.
type rewritten[T any] struct {
	Value T
	Text  string `json:"-"`
}

func (r rewritten[T]) MarshalJSON() ([]byte, error) { return []byte(`{"Value":` + r.Text + `}`), nil }

// writtenAs returns the error for a marshaler that writes a value as a text.
func writtenAs[T any](value T, text string) error { return encodeError(rewritten[T]{value, text}) }

// A nullable is like the types of package sql, but is always written as null.
type nullable[V any] struct {
	Text  string
	Valid V
}

func (nullable[V]) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// A decimal has several forms of zero, and is always written as null.
type decimal struct{ digits, exponent int }

func (d decimal) IsZero() bool               { return d.digits == 0 }
func (decimal) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// A birthday writes nothing of its time.
type birthday struct{ at time.Time }

func (birthday) MarshalJSON() ([]byte, error) { return []byte("null"), nil }

// A grade has a mask, which is read as zero.
type grade uint8

func (grade) MarshalText() ([]byte, error) { return []byte("*"), nil }
func (*grade) UnmarshalText([]byte) error  { return nil }

// A decade is written without its last digit.
type decade int

func (d decade) MarshalText() ([]byte, error)     { return json.Marshal(int(d) / 10 * 10) }
func (d *decade) UnmarshalText(text []byte) error { return json.Unmarshal(text, (*int)(d)) }

// A ring is stored as its name in lower case, which hides its cycle. Its unmarshaler sets the origin.
type ring struct {
	Name   string
	Next   *ring
	Origin string `json:"-"`
}

func (r ring) MarshalJSON() ([]byte, error) { return json.Marshal(strings.ToLower(r.Name)) }

func (r *ring) UnmarshalJSON(data []byte) error {
	r.Next, r.Origin = r, "stored"
	return json.Unmarshal(data, &r.Name)
}

func TestJSONAcceptsAMarshalerThatLosesNothing(t *testing.T) {
	cycle := ring{Name: "Ann", Origin: "new"}
	cycle.Next = &cycle
	for name, err := range map[string]error{
		"a default string":            writtenAs("", `"guest"`),
		"a default like a mask":       writtenAs("", `"private"`),
		"a default pattern":           writtenAs("", `"*"`),
		"a default of its own":        encodeError(withPrice(toggle(""))),
		"a default pointer":           writtenAs((*int)(nil), `7`),
		"default bytes":               writtenAs([]byte(nil), `"YWJj"`),
		"JSON in another layout":      writtenAs([]byte(`[ 1 ]`), `"WzFd"`),
		"a rounded duration":          writtenAs(time.Millisecond, `0`),
		"zero in an interface":        writtenAs[any](0, `null`),
		"a zero element":              writtenAs(map[int]int{1: 0}, `{}`),
		"the same with a string key":  writtenAs(map[redacted]int{"a": 0}, `{}`),
		"a value that is not valid":   encodeError(nullable[bool]{"stale", false}),
		"another form of zero":        encodeError(decimal{0, 2}),
		"only a cache":                encodeError(order{cache: "x"}),
		"a cache without a marshaler": encodeError(withPrice(struct{ cache string }{"x"})),
		"a cycle":                     encodeError(cycle),
	} {
		assert.NoError(t, err, name)
	}
}

func TestJSONRejectsAMarshalerThatLosesAPart(t *testing.T) {
	for name, err := range map[string]error{
		"an element of a list":        writtenAs([]string{"a", "b"}, `["b"]`),
		"an element of a map":         writtenAs(map[string]int{"a": 1}, `{}`),
		"an element of a set":         writtenAs(map[string]struct{}{"a": {}}, `{}`),
		"an element under a time":     encodeError(map[time.Time]redacted{time.Now(): "abc"}),
		"a key":                       encodeError(map[grade]int{1: 7}),
		"invalid UTF-8":               writtenAs("caf\xe9", `"caf\ufffd"`),
		"an empty string":             writtenAs("", `"[REDACTED]"`),
		"a number":                    encodeError(grade(1)),
		"numbers that resemble bytes": encodeError([]grade{1}),
		"other JSON in bytes":         writtenAs([]byte(`[2]`), `"WzFd"`),
		"no JSON in bytes":            writtenAs([]byte(`null`), `"YWJj"`),
		"a valid value":               encodeError(nullable[bool]{"a", true}),
		"a field that is no flag":     encodeError(nullable[string]{"a", "until May"}),
		"a decimal":                   encodeError(decimal{1, 2}),
		"an unexported time":          encodeError(birthday{time.Now()}),
	} {
		assert.ErrorContains(t, err, "would lose data", name)
	}
}

// A set is stored as a list.
type set map[string]bool

func (s *set) MarshalJSON() ([]byte, error) { return json.Marshal(slices.Sorted(maps.Keys(*s))) }

func (s *set) UnmarshalJSON(data []byte) error {
	var names []string
	err := json.Unmarshal(data, &names)
	*s = set{}
	for _, name := range names {
		(*s)[name] = true
	}
	return err
}

// A token is masked as text, but not as JSON.
type token struct{ text string }

func (token) MarshalText() ([]byte, error)       { return []byte("***"), nil }
func (t *token) MarshalJSON() ([]byte, error)    { return json.Marshal(t.text) }
func (t *token) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &t.text) }

// A spelling keeps its case only behind the sign that its marshaler writes.
type spelling string

func (s *spelling) MarshalText() ([]byte, error) { return []byte("=" + *s), nil }

func (s *spelling) UnmarshalText(text []byte) error {
	name, isExact := strings.CutPrefix(string(text), "=")
	if !isExact {
		name = strings.ToLower(name)
	}
	*s = spelling(name)
	return nil
}

func TestJSONCallsPointerMarshalersOnlyIfTheyKeepMore(t *testing.T) {
	encodes(t, set{"a": true}, `["a"]`)
	encodes(t, token{"abc"}, `"abc"`)
	encodes(t, spelling("Ann"), `"=Ann"`)
	encodes(t, spelling("ann"), `"ann"`)
	assert.ErrorContains(t, encodeError(struct {
		Token secret
		Name  spelling
	}{"abc", "Ann"}), "typed_test.secret")
}
