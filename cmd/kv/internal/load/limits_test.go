package load

import (
	"bytes"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func totalAllocated() uint64 {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return stats.TotalAlloc
}

func TestLargeJSONValueBuildsNoTree(t *testing.T) {
	const item = `{"id":1234,"xy":[1234.5,2.25]},`
	list := "[" + strings.Repeat(item, 100_000) + "0]"
	nested := strings.Repeat(`{"b":0,"a":`, 100) + list + strings.Repeat("}", 100)
	for _, value := range []string{list, nested} {
		f, err := Open(inputOf(`{"places":`+value+"}"), "a.json", Options{})
		require.NoError(t, err)
		var e kv.Entry
		before := totalAllocated()
		require.NoError(t, f.Each(func() {}, func(p Pair) error {
			e = kv.Entry{Key: p.Key, Value: p.Value}
			return nil
		}))
		require.Less(t, totalAllocated()-before, uint64(16*len(value)))
		require.Len(t, e.Value, len(value))

		before = totalAllocated()
		_, err = Write(io.Discard, JSONL, func(yield func(kv.Entry, error) bool) { yield(e, nil) })
		require.NoError(t, err)
		require.Less(t, totalAllocated()-before, uint64(8*len(value)))
	}
}

func TestTreesAreRejectedBeforeTheyAreBuilt(t *testing.T) {
	const many = maxMarks + 1
	for name, text := range map[string]string{
		"commas.yaml":   "a: [" + strings.Repeat("1,", many) + "1]",
		"brackets.yaml": "a: [" + strings.Repeat("[[[[[[[[[[]]]]]]]]]],", many/10) + "1]",
		"dashes.yaml":   "a:\n" + strings.Repeat("- - - - - - - - - -\n", many/10),
		"dots.toml":     strings.Repeat("[[a.a.a.a.a.a.a.a.a]]\n", many/10+1),
		"lines.ini":     "[a]\n" + strings.Repeat("b\n", many),
	} {
		f, err := Open(inputOf(text), name, Options{Select: "a"})
		require.NoError(t, err, name)
		before := totalAllocated()
		err = f.Each(func() {}, func(Pair) error { return nil })
		require.ErrorContains(t, err, "the limit for parsing", name)
		require.Less(t, totalAllocated()-before, uint64(8*len(text)), name)
	}
}

func TestAddressesAndTimesAreNoMarks(t *testing.T) {
	for format, line := range map[Format]string{
		YAML: "a: https://example.com:443/12:00:00\n",
		TOML: "a = \"10.0.0.1\" # b, c.\n",
	} {
		limit := markLimits[format]
		limit.limit = 10
		require.False(t, limit.isExceededBy([]byte(strings.Repeat(line, 10))), format)
		require.True(t, limit.isExceededBy([]byte(strings.Repeat(line, 11))), format)
	}
}

func TestSelectBuildsOneRecordAtATime(t *testing.T) {
	list := "[" + strings.Repeat("1,", maxJSONNodes/2) + "1]"
	record := `{"id":{"n":"x"},"list":` + list + "}"
	_, _, err := read("a.json", `{"a":[`+record+","+record+"]}", Options{Select: "a", Key: "id.n"})
	require.NoError(t, err)

	_, _, err = read("a.json", `{"b":`+list+`,"a":[`+record+"]}", Options{Select: "a", Key: "id.n"})
	require.ErrorIs(t, err, errTooManyValues)

	_, _, err = read("a.json", "{\"a\": {\n\"b\":\n{\n\"c\": "+strings.Repeat("[", 300)+strings.Repeat("]", 300)+"}}}", Options{Select: "a", Flatten: true})
	require.ErrorContains(t, err, "line 4: values are nested")
}

func TestLimitsOfRecords(t *testing.T) {
	fields := []byte(`{"key":"a"`)
	for i := range maxFields {
		fields = fmt.Appendf(fields, `,"%x":0`, i)
	}
	firstRows := "id,text\n" + strings.Repeat("a,b\n", sampleSize/4)
	for _, c := range []struct{ name, text, want string }{
		{"a.jsonl", string(fields) + "}", "more than 1000000 fields"},
		{"a.yaml", "- " + string(fields[:bytes.Index(fields, []byte(`,"20000"`))]) + "}", "more than 100000 fields"},
		{"a.csv", firstRows + "c,d" + strings.Repeat(",", maxFields), "more than 1000000 cells"},
		{"a.csv", firstRows + "c,d" + strings.Repeat("\x01", MaxValue/longestEscape+1), "as JSON"},
		{"a.properties", "a=" + strings.Repeat("x", maxProperty), "line 1: an entry exceeds 16 MiB"},
	} {
		_, _, err := read(c.name, c.text, Options{})
		require.ErrorContains(t, err, c.want)
	}
	_, err := RestoreNumbers([]byte("["+strings.Repeat("1,", numbersLimit.limit)+"1]"), []byte("[1.0]"))
	require.ErrorContains(t, err, "write it as a string")
}

func TestEscapedSize(t *testing.T) {
	const text = "a\"\\\n\b\x00\x1f\x7fü\u2028\u2029<"
	require.Equal(t, len(ui.Compact(text))-len(`""`), escapedSize(text))
}
