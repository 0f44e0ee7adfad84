package load

import (
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestRestoreNumbers(t *testing.T) {
	const id, next, rounded = "1234567890123456789", "1234567890123456790", "1234567890123456800"
	for name, c := range map[string]struct{ original, edited, want string }{
		"spelling":            {"[1.10,1e2,-0,0.00001,3.00]", "[1.1,100.0,0,1e-05,3.0]", "[1.10,1e2,-0,0.00001,3.00]"},
		"overflow":            {"1e999", "1.7976931348623157e+308", "1e999"},
		"17 digits":           {"0.1", "0.10000000000000001", "0.1"},
		"added zeros":         {"[1.1,2]", "[1.10,2.0]", "[1.10,2.0]"},
		"other magnitude":     {"1.10", "11", "11"},
		"edited last digit":   {id, next, next},
		"other field":         {`{"a":1.0,"b":2}`, `{"a":1,"b":1}`, `{"a":1.0,"b":1}`},
		"moved element":       {"[5," + id + "]", "[" + rounded + "]", "[" + id + "]"},
		"neighbours":          {"[" + id + "," + next + "]", "[" + rounded + "," + rounded + "]", "[" + id + "," + next + "]"},
		"exact neighbour":     {"[" + id + "," + rounded + "]", "[" + next + "]", "[" + next + "]"},
		"same name elsewhere": {`{"a":{"x":1.0},"b":{"x":1.00}}`, `{"b":{"x":1},"c":{"x":1}}`, `{"b":{"x":1.00},"c":{"x":1}}`},
		"document order":      {"[2.0,1.00,2.00,1.0]", "[2,1,2,1]", "[2.0,1.00,2.00,1.0]"},
		"repeated long text":  {"1." + strings.Repeat("0", 1000), "[1" + strings.Repeat(",1", 1000) + "]", ""},
		"ambiguous neighbour": {"[" + id + "," + next + "]", "[" + rounded + "]", ""},
	} {
		got, err := RestoreNumbers([]byte(c.edited), []byte(c.original))
		assert.Equal(t, c.want == "", err != nil, name)
		assert.Equal(t, c.want, string(got), name)
	}
}

func TestRestoreNumbersAllocatesLinearly(t *testing.T) {
	const depth, length = 2000, 20_000
	name := `{"` + strings.Repeat("n", 100) + `":`
	var distinct []string
	for i := range length {
		distinct = append(distinct, strconv.Itoa(i)+".10")
	}
	for shape, original := range map[string]string{
		"nested":   strings.Repeat(name, depth) + "1.10" + strings.Repeat("}", depth),
		"equal":    "[1.10" + strings.Repeat(",1.10", length) + "]",
		"distinct": "[" + strings.Join(distinct, ",") + "]",
	} {
		edited := strings.ReplaceAll(original, ".10", ".1")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		got, err := RestoreNumbers([]byte(edited), []byte(original))
		runtime.ReadMemStats(&after)
		require.NoError(t, err, shape)
		assert.True(t, original == string(got), shape)
		assert.Less(t, int(after.TotalAlloc-before.TotalAlloc)/len(original), 300, shape)
	}
}

func TestPlainNumbersNeedNoRestoring(t *testing.T) {
	plain := []string{`0`, `1`, `100`, `-0.5`, `0.1`, `1.5`, `999999999999999`, `["1.10\"1e3",true,1]`}
	for _, original := range plain {
		require.True(t, HasOnlyPlainNumbers([]byte(original)), original)
		for _, edited := range plain {
			restored, err := RestoreNumbers([]byte(edited), []byte(original))
			require.NoError(t, err)
			require.Equal(t, edited, string(restored))
		}
	}
	for _, odd := range []string{`-0`, `1.0`, `1e2`, `1E+2`, `0.10000000000000001`, `9007199254740993`, `{"a\\":[1,1.50]}`} {
		require.False(t, HasOnlyPlainNumbers([]byte(odd)), odd)
	}
}
