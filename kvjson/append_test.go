package kvjson_test

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/jsonstring"
	"github.com/revkv/kv/kvjson"
)

// This file tests the encoder of package jsonstring, which must agree with the JSON of an Entry.

func randomText(random *rand.Rand) string {
	parts := []string{
		"a", "B", " ", ": ", `"`, `\`, "/", "<", ">", "&", "\x00", "\b", "\n", "\r", "\t", "\x1f", "\x7f",
		"é", "東京", "😀", "\u2028", "\u2029", "\u202e", "\ufffd", "\xff", "\xe2\x82", "\xed\xa0\x80",
	}
	var text strings.Builder
	for range random.IntN(5) {
		text.WriteString(parts[random.IntN(len(parts))])
	}
	return text.String()
}

func randomTime(random *rand.Rand) time.Time {
	zones := []*time.Location{time.UTC, time.UTC, time.FixedZone("", 3600), time.FixedZone("", -9000)}
	precisions := []time.Duration{time.Nanosecond, time.Millisecond, time.Second}
	t := time.Unix(0, int64(random.Uint64())).Truncate(precisions[random.IntN(len(precisions))])
	return t.In(zones[random.IntN(len(zones))])
}

// randomHeaders returns up to 12 names, whose values can be nil or empty.
func randomHeaders(random *rand.Rand) map[string][]string {
	headers := map[string][]string{}
	for range random.IntN(13) >> random.IntN(3) {
		values := [][]string{nil, {}}[random.IntN(2)]
		for range random.IntN(4) {
			values = append(values, randomText(random))
		}
		headers[randomText(random)] = values
	}
	return headers
}

func randomEntry(random *rand.Rand) kv.Entry {
	operations := []kv.Operation{kv.Put, kv.Put, kv.Put, kv.Delete, kv.Purge, 0}
	e := kv.Entry{
		Bucket: randomText(random), Key: randomText(random), Value: []byte(randomText(random)), Headers: randomHeaders(random),
		Revision: random.Uint64() >> random.IntN(64), Delta: random.Uint64N(3), Created: randomTime(random),
		Operation: operations[random.IntN(len(operations))],
	}
	if random.IntN(2) == 0 {
		e.Expires = randomTime(random)
	}
	return e
}

// encode returns what encoding/json writes for an entry in a style.
func encode(t *testing.T, e kvjson.Entry, style jsonstring.Style) string {
	var text bytes.Buffer
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(style.EscapeHTML)
	if style.Indent {
		encoder.SetIndent("  ", "  ")
	}
	var v any = e
	if style.OmitDelta {
		v = struct {
			kvjson.Entry
			Delta struct{} `json:"delta,omitzero"` // hides that of Entry
		}{Entry: e}
	}
	require.NoError(t, encoder.Encode(v))
	return strings.TrimSuffix(text.String(), "\n")
}

// This test also fails if kvjson.Entry has a field that AppendEntry lacks: either the texts differ,
// or the field is never set.
func TestAppendEntryAgreesWithPackageJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	flip := func() bool { return random.IntN(2) == 0 }
	wasSet := map[string]bool{}
	for range 10_000 {
		e := randomEntry(random)
		form := kvjson.New(e)
		style := jsonstring.Style{EscapeHTML: flip(), Indent: flip(), OmitDelta: flip()}
		require.Equal(t, "<before>"+encode(t, form, style), string(jsonstring.AppendEntry([]byte("<before>"), &e, style)), "%+v", style)
		for field, value := range reflect.ValueOf(form).Fields() {
			wasSet[field.Name] = wasSet[field.Name] || !value.IsZero()
		}
	}
	for name, set := range wasSet {
		require.True(t, set, "add the field %s to AppendEntry and randomEntry", name)
	}
}

// BenchmarkAppendEntry writes an entry of "kv ls --json", also with encoding/json.
func BenchmarkAppendEntry(b *testing.B) {
	e := kv.Entry{
		Bucket: "orders", Key: "user.007.order.000000000007", Revision: 123456, Operation: kv.Put, Created: time.Unix(0, 1e18+1).UTC(),
		Headers: map[string][]string{"author": {"nightly-import"}},
		Value:   []byte(`{"id":7,"customer":"Zoë Müller","city":"東京","items":[{"sku":"A-17","count":2}],"status":"paid"}`),
	}
	b.Run("append", func(b *testing.B) {
		var text []byte
		for b.Loop() {
			text = jsonstring.AppendEntry(text[:0], &e, jsonstring.Style{Indent: true})
		}
	})
	b.Run("reflect", func(b *testing.B) {
		var text bytes.Buffer
		encoder := json.NewEncoder(&text)
		encoder.SetIndent("  ", "  ")
		for b.Loop() {
			text.Reset()
			if err := encoder.Encode(kvjson.New(e)); err != nil {
				b.Fatal(err)
			}
		}
	})
}
