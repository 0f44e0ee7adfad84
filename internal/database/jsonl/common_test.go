package jsonl

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

func randomRecord(random *rand.Rand) store.Record {
	values := []string{"", "v", `{"a":"b\\"}`, "line\r\n\x00", "Zoë <😀>\u2028", "\xff\x00"}
	times := []int64{0, 1, -1, 1e9, 1767366245123e6, math.MinInt64, math.MaxInt64, random.Int64()}
	r := store.Record{
		Revision: random.Uint64()>>random.IntN(64) | 1, Key: "a/b=c", Operation: store.Put,
		Created: times[random.IntN(len(times))], Value: []byte(values[random.IntN(len(values))]),
	}
	if random.IntN(3) == 0 {
		r.Deadline = times[random.IntN(len(times))]
	}
	if random.IntN(4) == 0 {
		r.Operation = []store.Operation{store.Delete, store.Purge}[random.IntN(2)]
	}
	names := []string{"a", "A", "b c", `é"`}
	texts := []string{"", "v: w", `"<\`, "😀\t"}
	headers := map[string][]string{}
	for range random.IntN(5) - 1 {
		name := names[random.IntN(len(names))]
		headers[name] = append(headers[name], texts[random.IntN(len(texts))])
	}
	r.SetHeaders(headers)
	if random.IntN(8) == 0 {
		r.Key = `é:"*`
		r.Operation |= store.ForeignKey
	}
	return r
}

func TestCommonLinesAreThoseOfTheEncoder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		r := randomRecord(random)
		var want bytes.Buffer
		require.NoError(t, newEncoder(&want).Encode(lineOf(&r)))
		got, ok := appendCommon(nil, &r)
		require.True(t, ok)
		require.Equal(t, want.String(), string(got))
	}
}

// A store can return headers that header.Encode has not written: unsorted, incomplete or not UTF-8.
func TestOddKeysAndHeadersAreWrittenAsByTheEncoder(t *testing.T) {
	parts := []string{"a", "b", ": ", ": ", ":", "\r\n", "\r\n", "\r", "\xff", "a: 1\r\n", "b: 2\r\n", "c:\t3\r\n"}
	keys := []string{"k", "k", "k", "k\xff"}
	random := rand.New(rand.NewPCG(5, 6))
	var got, want bytes.Buffer
	w := NewWriter(&got)
	for range 10_000 {
		r := store.Record{Revision: 1, Key: keys[random.IntN(len(keys))], Operation: store.Put | store.HasHeaders}
		for range random.IntN(10) {
			r.Value = append(r.Value, parts[random.IntN(len(parts))]...)
		}
		r.Value = append(r.Value, "\r\n\r\nv"[random.IntN(2):]...)
		got.Reset()
		want.Reset()
		require.NoError(t, w.Record(r))
		require.NoError(t, w.buffer.Flush())
		require.NoError(t, newEncoder(&want).Encode(lineOf(&r)))
		require.Equal(t, want.String(), got.String())
	}
}

// isCommon reports whether parseCommon accepts a line. If so, the general parser must agree.
func isCommon(t *testing.T, text []byte, extended bool) bool {
	const maxValue = 50
	got, ok := parseCommon(text, maxValue, extended)
	if !ok {
		return false
	}
	var l line
	require.NoError(t, parse(text, &l), "%s", text)
	want, err := l.record(maxValue, extended)
	require.NoError(t, err, "%s", text)
	clear(text) // the reader reuses it
	require.Equal(t, want, got)
	return true
}

func TestParseCommonLeavesOddHeadersToParse(t *testing.T) {
	lineWith := func(headers string) []byte {
		const start = `{"revision":1,"key":"k","operation":"PUT","created":"2026-01-01T00:00:00Z"`
		return []byte(start + `,"headers":` + headers + `,"value":"v"}` + "\n")
	}
	for _, headers := range []string{
		`{"a":["1",""],"b":["2"]}`, `{"Revkv-Copied":["a"],"a":["1"],"b":["2"]}`, `{"Revkv-Copied":["b"],"a":[":\t"]}`,
	} {
		require.True(t, isCommon(t, lineWith(headers), true), headers)
	}
	for _, headers := range []string{
		`null`, `{}`, `{"a":null}`, `{"a":[]}`, `{"a"]}`, `{"a":"1"}`, `{"a":["1",null]}`, `{"a":["1",]}`, `{"a":["1"],}`,
		`{"a":["1"],"a":["2"]}`, `{"a":["1"]`, `{"a":["1"}`, `{"a":["\ud83d"]}`, "{\"\xff\":[\"1\"]}",
		`{"b":["1"],"a":["2"]}`, `{"":["1"]}`, `{"a:":["1"]}`, `{"a":["\n"]}`,
	} {
		require.False(t, isCommon(t, lineWith(headers), true), headers)
	}
}

func TestParseCommonAgreesWithParse(t *testing.T) {
	const edits = "\"\\{}[]:,019.-TZ u\n\xff"
	random := rand.New(rand.NewPCG(3, 4))
	accepted := 0
	for range 20_000 {
		r := randomRecord(random)
		if random.IntN(4) == 0 {
			r.Operation |= engine.Inherited
		}
		text, _ := appendCommon(nil, &r)
		for range random.IntN(3) {
			at := random.IntN(len(text))
			edit := random.IntN(len(edits))
			text = slices.Replace(text, at, at+random.IntN(2), []byte(edits[edit:edit+random.IntN(2)])...)
		}
		if isCommon(t, text, random.IntN(8) > 0) {
			accepted++
		}
	}
	require.Greater(t, accepted, 2000)
}
