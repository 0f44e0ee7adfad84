package jsonl

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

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
	return r
}

func TestCommonLinesAreThoseOfTheEncoder(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		r := randomRecord(random)
		var want bytes.Buffer
		require.NoError(t, newEncoder(&want).Encode(lineOf(&r)))
		require.Equal(t, want.String(), string(appendCommon(nil, &r)))
	}
}

func TestParseCommonAgreesWithParse(t *testing.T) {
	const edits = "\"\\{}:,019.-TZ u\n\xff"
	random := rand.New(rand.NewPCG(3, 4))
	accepted := 0
	for range 20_000 {
		text := appendCommon(nil, new(randomRecord(random)))
		for range random.IntN(3) {
			at := random.IntN(len(text))
			edit := random.IntN(len(edits))
			text = slices.Replace(text, at, at+random.IntN(2), []byte(edits[edit:edit+random.IntN(2)])...)
		}
		got, ok := parseCommon(text)
		if !ok {
			continue
		}
		accepted++
		var want line
		require.NoError(t, parse(text, &want), "%s", text)
		require.Equal(t, want, got, "%s", text)
	}
	require.Greater(t, accepted, 5000)
}
