package contrast

import (
	"math/rand/v2"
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
		{`[1,2]`, `[1, 2]`, `"[1,2]" → "[1, 2]"`},
		{`[0,0,0,0,0,0,0,0,0]`, `[1,1,1,1,1,1,1,1,1]`, "[7]: 0 → 1; and more"},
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
