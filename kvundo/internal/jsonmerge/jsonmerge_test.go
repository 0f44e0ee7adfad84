package jsonmerge

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const absent = "(absent)"

var examples = []struct{ name, other, base, edited, want, conflicts string }{
	{"layout", `{"p":9,"n":1}`, `{"p":0,"n":1}`, "\n{ \"n\" : 2.50 ,\n\t\"\\u0070\" : 0.0 }\n", "\n{ \"n\" : 2.50 ,\n\t\"\\u0070\" : 9 }\n", ""},
	{"added first", `{"n":1}`, `{"p":1,"n":1}`, `{"p":1,"n":2}`, `{"n":2}`, ""},
	{"added last", `{"n":1}`, `{"n":1,"p":1}`, `{"n":2, "p":1 }`, `{"n":2 }`, ""},
	{"removed", `{"p,":9,"n":1}`, `{"n":1}`, `{"n":2}`, `{"n":2,"p,":9}`, ""},
	{"emptied", `{"p":9, "q":8}`, `{}`, `{ }`, `{"p":9, "q":8 }`, ""},
	{"omitted", `{"p":9,"l":[1],"n":1}`, `{"p":0,"l":[ ],"n":1}`, `{"n":2}`, `{"n":2,"p":9,"l":[1]}`, "(p)(l)"},
	{"dropped", `{"p":9}`, `{"p":1}`, `{}`, `{}`, "[p]"},
	{"removed, then zero", `{"p":9}`, `{}`, `{"p":0}`, `{"p":9}`, "(p)"},
	{"removed, then set", `{"p":9}`, `{}`, `{"p":1}`, `{"p":1}`, "[p]"},
	{"null and empty", `{"p":9,"q":9}`, `{"p":null,"q":[]}`, `{"p":"","q":null}`, `{"p":9,"q":9}`, "(p)(q)"},
	{"two empty values", `{"p":9}`, `{"p":0}`, `{"p":""}`, `{"p":""}`, "[p]"},
	{"null stays null", `{"p":null}`, `{"p":1}`, `{"p":1,"n":2}`, `{"p":null,"n":2}`, ""},
	{"notations", `{"p":9,"q":9,"r":9}`, `{"p":1200,"q":-0,"r":0.05}`, `{"p":1.2E+3,"q":0e7,"r":50e-3}`, `{"p":9,"q":9,"r":9}`, ""},
	{"signs", `{"p":9}`, `{"p":1}`, `{"p":-1}`, `{"p":-1}`, "[p]"},
	{"large numbers", `{"p":1}`, `{"p":9007199254740992}`, `{"p":9007199254740993}`, `{"p":9007199254740993}`, "[p]"},
	{"huge exponent", `{"p":1}`, `{"p":1e99999999999}`, `{"p":1e99999999998}`, `{"p":1e99999999998}`, "[p]"},
	{"escapes", `{"s":"a"}`, `{"s":"<\"}\\"}`, `{"s":"\u003c\"}\\"}`, `{"s":"a"}`, ""},
	{"replacement character", `{"s":"a"}`, `{"s":"\ufffd"}`, "{\"s\":\"\ufffd\"}", `{"s":"a"}`, ""},
	{"lone surrogates", `{"s":"a"}`, `{"s":"\ud800"}`, `{"s":"\ud801"}`, `{"s":"\ud801"}`, "[s]"},
	{"nested", `{"o":{"p":9,"q":9}}`, `{"o":{"p":0,"q":0}}`, `{"o":{"p":0,"q":1}}`, `{"o":{"p":9,"q":1}}`, "[o.q]"},
	{"ambiguous names", `{"":9,"a.b":9}`, `{"":0,"a.b":0}`, `{"":1,"a.b":1}`, `{"":1,"a.b":1}`, `[""]["a.b"]`},
	{"carried array", `{"l":[1]}`, `{"l":[0,{"a":1,"b":[]}]}`, `{"l":[ 0.0, {"b":[],"a":1} ]}`, `{"l":[1]}`, ""},
	{"edited array", `{"l":[1,2]}`, `{"l":[0,2]}`, `{"l":[0,3]}`, `{"l":[0,3]}`, "[l]"},
	{"longer array", `{"l":[1]}`, `{"l":[0]}`, `{"l":[0,0]}`, `{"l":[0,0]}`, "[l]"},
	{"larger element", `{"l":[]}`, `{"l":[{"a":1}]}`, `{"l":[{"a":1,"b":2}]}`, `{"l":[{"a":1,"b":2}]}`, "[l]"},
	{"duplicates", `{"p":9}`, `{"p":0}`, `{"p":0,"p":0,"n":1}`, `{"p":0,"p":0,"n":1}`, "[]"},
	{"text written again", `on`, `off`, `off`, `off`, "[]"},
	{"number written again", `9`, `0`, `0`, `0`, "[]"},
	{"base is no JSON", `{"p":9}`, `oops`, `{"n":1}`, `{"n":1}`, "[]"},
	{"base is truncated", `{"p":9}`, `{"p":`, `{"p": 9}`, `{"p": 9}`, ""},
	{"other is truncated", `{"p":`, `{"p":0}`, `{"p":1}`, `{"p":1}`, "[]"},
	{"edited is truncated", `{"p":9}`, `{"p":0}`, `{"p":`, `{"p":`, "[]"},
	{"other is no object", `9`, `{"p":0}`, `{"p":1}`, `{"p":1}`, "[]"},
	{"text corrected", `on`, `off`, `on`, `on`, ""},
	{"created", absent, `{"p":0}`, `{"p":0,"n":1}`, `{"p":0,"n":1}`, "[]"},
	{"deleted", `{"p":9}`, `{"p":0}`, absent, absent, "[]"},
	{"empty is not absent", ``, absent, `x`, `x`, "[]"},
	{"only reformatted", ` {"p": 9}`, "\t{\"p\":9}", absent, absent, ""},
	{"corrected", `{"p":9}`, `{"p":0}`, `{"p":9.0}`, `{"p":9.0}`, ""},
}

func valueOf(text string) []byte {
	if text == absent {
		return nil
	}
	return []byte(text)
}

func TestMergeKeepsTheTextOfTheEdit(t *testing.T) {
	for _, c := range examples {
		merged, conflicts, guessed := Merge(valueOf(c.base), valueOf(c.other), valueOf(c.edited))
		assert.Equal(t, valueOf(c.want), merged, "%s: %s", c.name, merged)
		var listed strings.Builder
		for _, path := range conflicts {
			listed.WriteString("[" + path + "]")
		}
		for _, path := range guessed {
			listed.WriteString("(" + path + ")")
		}
		assert.Equal(t, c.conflicts, listed.String(), c.name)
	}
}

func TestValuesBeyondTheLimitsAreAtoms(t *testing.T) {
	nested := func(depth int) func(string) []byte {
		return func(s string) []byte { return []byte(strings.Repeat(`{"o":`, depth) + s + strings.Repeat("}", depth)) }
	}
	for name, c := range map[string]struct {
		wrap     func(string) []byte
		isMerged bool
	}{
		"deepest":              {nested(maxDepth - 1), true},
		"too deep":             {nested(maxDepth), false},
		"too deep for Valid":   {nested(100_000), false},
		"within a deep array":  {func(s string) []byte { return []byte(strings.Repeat("[", 9000) + s + strings.Repeat("]", 9000)) }, false},
		"large, but not above": {func(s string) []byte { return []byte(s + strings.Repeat(" ", maxSize-len(s))) }, true},
		"too large":            {func(s string) []byte { return []byte(s + strings.Repeat(" ", maxSize)) }, false},
	} {
		want := c.wrap(`{"p":0,"n":2}`)
		merged, conflicts, _ := Merge(c.wrap(`{"p":0,"n":1}`), c.wrap(`{"p":9,"n":1}`), want)
		if c.isMerged {
			want = c.wrap(`{"p":9,"n":2}`)
		}
		assert.True(t, bytes.Equal(want, merged), name)
		assert.Equal(t, c.isMerged, len(conflicts) == 0, name)
	}
}

func TestConflictsEndAtTheSizeOfTheLargestValue(t *testing.T) {
	const fields = 100
	record := func(value int) []byte {
		text := fmt.Appendf(nil, `{"%s":{"same":0`, strings.Repeat("o", maxSize/64))
		for i := range fields {
			text = fmt.Appendf(text, `,"f%d":%d`, i, value)
		}
		return append(text, "}}"...)
	}
	_, conflicts, _ := Merge(record(0), record(1), record(2))
	assert.Equal(t, 64, len(conflicts))
}

func FuzzMerge(f *testing.F) {
	for _, c := range examples {
		f.Add([]byte(c.base), []byte(c.other), []byte(c.edited))
	}
	f.Fuzz(func(t *testing.T, base, other, edited []byte) {
		original := bytes.Clone(edited)
		merged, _, _ := Merge(base, other, edited)
		require.Equal(t, original, edited)
		require.Equal(t, json.Valid(edited), json.Valid(merged), "%s", merged)
		again, conflicts, _ := Merge(edited, merged, merged)
		require.Equal(t, merged, again)
		require.Empty(t, conflicts)
		if restored, conflicts, _ := Merge(base, other, base); len(conflicts) == 0 && json.Valid(other) {
			require.True(t, isEqual(restored, other, 0), "an edit that changes nothing gives %s", restored)
		}
	})
}

func BenchmarkMerge(b *testing.B) {
	for _, fields := range []int{10, 1000, 100_000} {
		record := func(price, note int) []byte {
			text := fmt.Appendf(nil, `{"price":%d,"note":%d`, price, note)
			for i := range fields {
				text = fmt.Appendf(text, `,"field%d":"value"`, i)
			}
			return append(text, '}')
		}
		base, other, edited := record(0, 1), record(9, 1), record(0, 2)
		b.Run(fmt.Sprint(fields, " fields"), func(b *testing.B) {
			b.SetBytes(int64(len(edited)))
			for b.Loop() {
				Merge(base, other, edited)
			}
		})
	}
}

func TestCarriedListsTheFieldsThatStillHaveTheValueOfTheBase(t *testing.T) {
	for _, c := range []struct {
		other, base, edited string
		want                []string
	}{
		{`{"p":9,"o":{"q":9,"r":9}}`, `{"p":0,"o":{"q":0,"r":0}}`, `{"p":9,"o":{"q":0.0,"r":1}}`, []string{"o.q"}},
		{`{"p":9,"n":1}`, `{"p":0,"n":1}`, `{"n":1}`, []string{"p"}},
		{`9`, `0`, `0`, []string{Whole}},
		{`9`, `0`, `1`, nil},
		{`on`, `off`, `off`, []string{Whole}},
		{`on`, `off`, `auto`, nil},
		{`off`, `off`, `off`, nil},
		{`{"p":`, `{"p":0}`, `{"p":0}`, []string{Whole}},
		{`{"p":9}`, `{"p":0}`, `{"p":`, nil},
	} {
		assert.Equal(t, c.want, Carried([]byte(c.base), []byte(c.other), []byte(c.edited)), c)
	}
}
