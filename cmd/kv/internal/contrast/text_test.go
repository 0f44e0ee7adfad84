package contrast

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func TestChanges(t *testing.T) {
	long, huge := strings.Repeat("x", 500), strings.Repeat("x", maxParsed)
	for _, c := range []struct{ before, after, want string }{
		{`{"a":{"b":[1,2]}}`, `{"a":{"b":[1,3]},"c":""}`, `a.b[1]: 2 → 3; c: (none) → ""`},
		{`{"n":9007199254740992}`, `{"n":9007199254740993}`, "n: 9007199254740992 → 9007199254740993"},
		{`{"a":1,"b":2}`, `{"b":2,"a":1}`, `{"a":1,"b":2} → {"b":2,"a":1}`},
		{`{"a":[1],"b":2,"c":3}`, `{"a":[ 1 ],"b":null}`, `b: 2 → null; c: 3 → (none)`},
		{`{"a":1,"a":2,"b":"\ud83d"}`, `{"a":3,"b":"\ud83d"}`, `a: 2 → 3`},
		{`{"a":1}`, `null`, `{"a":1} → null`},
		{`[1,2]`, `[1, 2]`, `"[1,2]" → "[1, 2]"`},
		{`[0,0,0,0,0,0,0,0,0]`, `[1,1,1,1,1,1,1,1,1]`, "[7]: 0 → 1; and more"},
		{`[{"p":1},{"p":2}]`, `[{"p":3},{"p":0},{"p":4}]`, `[0].p: 1 → 3; [1].p: 2 → 0; [2]: (none) → {"p":4}`},
		{`[1,2,3]`, `[2,3]`, "[0]: 1 → (none)"},
		{`[]`, `[{"name":"Organic tea","price":0.00,"currency":"EUR"}]`, `"price":0.00`},
		{"a\nz", "a\nb\nc\nz", "line 2: (none) → b; line 3: (none) → c"},
		{"a\nb\nc", "a\nB\nC", "line 2: b → B; line 3: c → C"},
		{"a\nb\nc", "a\nB\nC\nD", "line 3: c → C; line 4: (none) → D"},
		{`{"name":"Organic` + long, "null", `{"name":"Organicx...`},
		{"a\nb", "a\r\nb", "line 1: a → a\r"},
		{"\u00e9", "e\u0301", `"\u00e9" → "e\u0301"`},
		{"red" + long, "blue" + long, "xx... → bluexx"},
		{long + "red", long + "blue", "xxred → ...xx"},
		{long + "\x00\x01", long + "\x00", "byte 501: 01 → byte 501: (end)"},
		{`{"a":"` + huge + `","price":3.50}`, `{"a":"` + huge + `","price":0.00}`, `"price":3.50} → ...`},
	} {
		assert.Contains(t, strings.Join(Changes([]byte(c.before), []byte(c.after), 80), "; "), c.want)
	}
}

func TestDifferentValuesGetDifferentCells(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"", "x", " ", "\t", "\n", "\r\n", `\n`, "世", "丗", "\x1b", `\u001b`, "\u200d", "\xff", "\x80", "..."}
	piece := func() string { return pieces[random.IntN(len(pieces))] }
	run := func() string { return strings.Repeat(piece(), random.IntN(3)*random.IntN(60)) }
	for range 5000 {
		prefix, middle, suffix := run(), run(), run()
		a := prefix + piece() + middle + piece() + suffix
		b := prefix + piece() + middle + piece() + suffix
		left, right := Cells([]byte(a), []byte(b), random.IntN(120)-10)
		require.NotEmpty(t, QuickChanges([]byte(a), []byte(b), 80))
		require.True(t, utf8.ValidString(left+right), "%q and %q", a, b)
		left = strings.TrimSpace(ui.Printable(left))
		right = strings.TrimSpace(ui.Printable(right))
		require.Equal(t, a == b, left == right, "%q and %q are shown as %q and %q", a, b, left, right)
	}
}

func TestEachChangeOfATextIsShown(t *testing.T) {
	const url = "postgres://app@db%d.internal.example.com:5432/shop?application_name=checkout&sslmode=%s&search_path=public&pool=%d"
	for name, format := range map[string]string{
		"text": url, "field": `{"url":"` + url + `"}`, "line": "first\n" + url, "large": url + strings.Repeat(" ", maxParsed),
	} {
		before, after := fmt.Appendf(nil, format, 1, "require", 10), fmt.Appendf(nil, format, 2, "disable", 20)
		_, cell := Cells(before, after, 0)
		for _, lines := range [][]string{Changes(before, after, 80), QuickChanges(before, after, 80), strings.Split(cell, "\n")} {
			assert.Regexp(t, "db2.*; .*sslmode=disable.*; .*pool=20[^;]*$", strings.Join(lines, "; "), name)
		}
	}
}

func TestAndMoreFollowsOnlyAnOmission(t *testing.T) {
	long := strings.Repeat("x", 500)
	for _, c := range []struct {
		before, after string
		omits         bool
	}{
		{long, strings.Repeat("y", 500), true},
		{"ab" + long, "a" + strings.Repeat("y", 100) + "b" + long, true},
		{`{}`, `{"a":"` + long + `"}`, true},
		{"\x00" + long + "a", "\x01" + long + "b", true},
		{strings.Repeat("a and so on, ", 9), strings.Repeat("b and so on, ", 9), true},
		{strings.Repeat("a and so on, ", 8), strings.Repeat("b and so on, ", 8), false},
		{"\x00" + long, "\x01" + long, false},
		{`{"id":"550e8400-e29b-41d4-a716-446655440000"}`, `{"id":"f81d4fae-7dec-11d0-a765-00a0c91e6bf6"}`, false},
	} {
		for _, changes := range []func(before, after []byte, width int) []string{Changes, QuickChanges} {
			lines := changes([]byte(c.before), []byte(c.after), 80)
			assert.Equal(t, c.omits, lines[len(lines)-1] == andMore, "%q", lines)
		}
	}
}

func TestNoInsertedCharacterIsHiddenSilently(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 2000 {
		var before []rune
		for range 1 + random.IntN(400) {
			before = append(before, []rune("ab, 世丗\n")[random.IntN(1+random.IntN(7))])
		}
		after := slices.Clone(before)
		marks := []rune("ÀÁÂÃÄ")[:1+random.IntN(5)]
		for _, mark := range marks {
			after = slices.Insert(after, random.IntN(len(after)), mark)
		}
		a, b, width := []byte(string(before)), []byte(string(after)), random.IntN(200)
		for _, lines := range [][]string{Changes(a, b, width), QuickChanges(a, b, width)} {
			shown := strings.Join(lines, "\n")
			require.True(t, utf8.ValidString(shown), shown)
			for _, mark := range marks {
				require.True(t, strings.ContainsRune(shown, mark) || strings.HasSuffix(shown, andMore), "%q and %q: %s", a, b, shown)
			}
		}
	}
}

// BenchmarkDifferences compares two records in which one field differs, as "kv diff --at" does for
// each key.
func BenchmarkDifferences(b *testing.B) {
	items := strings.Repeat(`{"sku":"A-1","name":"Organic tea","quantity":2},`, 10)
	record := func(price int) []byte { return fmt.Appendf(nil, `{"id":7,"price":%d,"items":[%s{}]}`, price, items) }
	before, after := record(350), record(0)
	for b.Loop() {
		Differences(before, after, maxShown)
	}
}
