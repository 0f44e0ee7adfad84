package typed_test

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// A version remembers its prefix, and does not write it.
type version struct{ number, original string }

func (v *version) MarshalJSON() ([]byte, error) { return json.Marshal(v.number) }

func (v *version) UnmarshalJSON(data []byte) error {
	err := json.Unmarshal(data, &v.original)
	v.number = v.original
	return err
}

// A link has several forms of its path.
type link struct{ *url.URL }

func (l link) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

func (l *link) UnmarshalText(text []byte) (err error) {
	l.URL, err = url.Parse(string(text))
	return err
}

// A shown writes the result of a function in place of its text.
type shown struct {
	text string
	show func() string
}

func showing(text, instead string) shown { return shown{text, func() string { return instead }} }

func (s shown) MarshalText() ([]byte, error) { return []byte(s.show()), nil }

func (s *shown) UnmarshalText(text []byte) error {
	*s = showing(string(text), string(text))
	return nil
}

type uuid [16]byte

func (u uuid) MarshalText() ([]byte, error) { return hex.AppendEncode(make([]byte, 0, 32), u[:]), nil }

func (u *uuid) UnmarshalText(text []byte) error {
	_, err := hex.Decode(u[:], text)
	return err
}

// A release omits its ID.
type release struct {
	ID      uuid
	Version *version
}

func (r release) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"Version": r.Version})
}

func TestJSONTrustsATypeThatOwnsItsSpelling(t *testing.T) {
	v := version{"1.2.3", "v1.2.3"}
	encodes(t, struct{ V *version }{&v}, `{"V":"1.2.3"}`)
	encodes(t, struct{ V version }{v}, `{"V":"1.2.3"}`)
	encodes(t, map[string][]version{"k": {v}}, `{"k":["1.2.3"]}`)
	encodes(t, release{Version: &v}, `{"Version":"1.2.3"}`)
	site, err := url.Parse("https://example.org")
	require.NoError(t, err)
	for _, path := range []string{"wiki/Köln", "secret/Köln", "compare/a...b", "files/*"} {
		encodesAsJSON(t, []link{{site.JoinPath(path)}})
	}
	assert.ErrorContains(t, encodeError(release{ID: uuid{1}, Version: &v}), "would lose data")
}

func TestJSONTrustsNoMask(t *testing.T) {
	for _, mask := range []string{"", "***", "*23", "abc...", "ab…23", "[REDACTED]", "<hidden>", "xxxx-0123", "••••"} {
		assert.ErrorContains(t, encodeError([]shown{showing("a", "a"), showing("abc-0123", mask)}), "typed_test.shown", mask)
	}
	for secret, mask := range map[string]string{"hunter*2": "********", "*a": "***", "secret_4eC": "<secret>", "pw@logs-*": "xxxxx@logs-*"} {
		assert.ErrorContains(t, encodeError(showing(secret, mask)), "typed_test.shown", secret)
	}
	type wrapped struct{ shown }
	type named struct {
		shown
		Name string
	}
	encodes(t, wrapped{showing("v1", "1")}, `"1"`)
	assert.Error(t, encodeError(named{showing("a", "a"), "ann"}), "the embedded type does not own the name")
}

// A sortedList is written in the order of its names.
type sortedList []probed

type probed struct {
	Level level
	Name  string
}

// A level has a marshaler that the check calls for each comparison of two different elements.
type level int

var levelCalls int

func (l level) MarshalText() ([]byte, error) {
	levelCalls++
	return fmt.Append(nil, int(l)), nil
}

func (l *level) UnmarshalText(text []byte) error { return json.Unmarshal(text, (*int)(l)) }

func (s sortedList) MarshalJSON() ([]byte, error) {
	byName := func(a, b probed) int { return strings.Compare(a.Name, b.Name) }
	return json.Marshal(slices.SortedFunc(slices.Values(s), byName))
}

func TestJSONChecksASortedListInLinearTime(t *testing.T) {
	const n = 2000
	var list sortedList
	for i := range n {
		list = append(list, probed{level(i + 1), fmt.Sprint(i * 7919 % n)})
	}
	levelCalls = 0
	require.NoError(t, encodeError(list))
	assert.Less(t, levelCalls, 10*n)
}

// BenchmarkPutWithMarshalers compares the check of marshalers with a codec that has none.
func BenchmarkPutWithMarshalers(b *testing.B) {
	type user struct {
		ID      uuid
		Name    string
		Created time.Time
	}
	benchmarkPut(b, "record", user{uuid{1, 2, 3}, "Ann", time.Now()})
	benchmarkPut(b, "version", struct{ Version *version }{&version{"1.2.3", "v1.2.3"}})
	benchmarkPut(b, "list", slices.Repeat([]uuid{{1, 2, 3}}, 100))
}

// benchmarkPut does what Bucket.Put does. Like putAndGet, it uses no Bucket.
func benchmarkPut[T any](b *testing.B, name string, value T) {
	unchecked := typed.JSON[T]()
	unchecked.Encode = func(value T) ([]byte, error) { return json.Marshal(value) }
	for i, codec := range []typed.Codec[T]{unchecked, typed.JSON[T]()} {
		b.Run(name+[]string{"/unchecked", "/checked"}[i], func(b *testing.B) {
			raw, err := kv.New().CreateBucket(b.Context(), kv.Config{Bucket: "b"})
			require.NoError(b, err)
			for b.Loop() {
				data, err := codec.Encode(value)
				if err == nil {
					_, err = raw.Put(b.Context(), "k", data)
				}
				if err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
