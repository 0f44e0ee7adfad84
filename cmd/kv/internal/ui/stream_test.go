package ui

import (
	"bufio"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvjson"
)

func output(t *testing.T, width int, write func(*Screen)) string {
	var text strings.Builder
	s := &Screen{Out: bufio.NewWriter(&text), Width: width}
	write(s)
	require.NoError(t, s.Flush())
	return text.String()
}

func TestStreamedTableIsOneTable(t *testing.T) {
	for _, n := range []int{1, streamedRows, 2*streamedRows + 1} {
		rows := func(yield func([]any) bool) {
			for i := 0; i < n && yield([]any{strings.Repeat("k", 1+i/50), i * i, "two\n├ lines\x1b"}); i++ {
			}
		}
		for _, width := range []int{0, 120, 50, 12} {
			whole := output(t, width, func(s *Screen) {
				table := s.NewTable("Title", "Key", "N", "Value")
				for row := range rows {
					table.Add(row...)
				}
				table.Show()
			})
			streamed := output(t, width, func(s *Screen) { s.NewTable("Title", "Key", "N", "Value").Stream(rows) })
			require.True(t, whole == streamed, "%d rows, width %d", n, width)
		}
	}
}

func TestStreamedArrayIsOneDocument(t *testing.T) {
	elements := []any{map[string]any{"a": []int{1, 2}}, "<\u202e\xff>", 3}
	for n := range len(elements) + 1 {
		whole := output(t, 0, func(s *Screen) { require.NoError(t, s.JSON(elements[:n])) })
		require.Equal(t, whole, output(t, 0, func(s *Screen) {
			array := s.NewJSONArray()
			for _, element := range elements[:n] {
				require.NoError(t, array.Add(element))
			}
			array.Close()
		}))
	}
}

func TestAddEntryAgreesWithAdd(t *testing.T) {
	entries := []kv.Entry{
		{Key: "a", Operation: kv.Put, Delta: 1, Value: []byte("{\"<é>\":\"\u202e\x7f\"}"), Headers: map[string][]string{"by": {"\xff", "\u202e"}}},
		{Key: "b\xff", Operation: kv.Put, Value: []byte(strings.Repeat("\xff", 1000))},
		{Key: "c", Operation: kv.Delete},
	}
	listing := func(add func(*JSONArray, *kv.Entry) error) string {
		return output(t, 0, func(s *Screen) {
			array := s.NewJSONArray()
			for _, e := range entries {
				require.NoError(t, add(array, &e))
			}
			array.Close()
		})
	}
	want := listing(func(a *JSONArray, e *kv.Entry) error { return a.Add(kvjson.New(*e)) })
	require.Equal(t, want, listing((*JSONArray).AddEntry))
	withoutDelta := strings.NewReplacer("\n    \"delta\": 1,", "", ",\n    \"delta\": 0", "").Replace(want)
	require.Equal(t, withoutDelta, listing((*JSONArray).AddEntryWithoutDelta))
}

func BenchmarkJSONWriter(b *testing.B) {
	w := (&Screen{Out: bufio.NewWriter(io.Discard)}).JSONWriter()
	lines := []byte(strings.Repeat(`{"key":"orders.17","value":"Grüße from the warehouse"}`+"\n", 1000))
	b.SetBytes(int64(len(lines)))
	for b.Loop() {
		_, _ = w.Write(lines)
	}
}
