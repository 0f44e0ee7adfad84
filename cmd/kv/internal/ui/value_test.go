package ui

import (
	"bufio"
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestValue(t *testing.T) {
	for value, want := range map[string]string{
		"":                "",
		"Value1":          "Value1",
		"two\n\tlines":    "two\n\tlines",
		"Grüße, 世界":       "Grüße, 世界",
		"two\r\nlines":    "two\nlines",
		"👨\u200d👩\u200d👧": "👨\u200d👩\u200d👧",
		"\xff":            "/w==",
		"a\x00b":          "YQBi",
		"\x01\x02":        "AQI=",

		// Text stays text, and its control characters are escaped.
		"\x1b[31mred":              "\x1b[31mred",
		"over\rwritten":            "over\rwritten",
		"\u202egnorw":              "\u202egnorw",
		"page\fpage":               "page\fpage",
		"10\u00a0000\u3000\u00ad€": "10\u00a0000\u3000\u00ad€",
	} {
		require.Equal(t, want, Value([]byte(value)), "%q", value)
	}
}

func TestPrintable(t *testing.T) {
	for text, want := range map[string]string{
		"10\u00a0000\u3000¥\u00ad👨\u200d👩\t\n": "10\u00a0000\u3000¥\u00ad👨\u200d👩\t\n",
		"\x1b[31m\f\r\x7f\u0085":               `\u001b[31m\u000c\u000d\u007f\u0085`,
		"\u202e\u2028\ufeff\U000e0001":         `\u202e\u2028\ufeff\udb40\udc01`,
	} {
		require.Equal(t, want, Printable(text))
	}
}

func TestCell(t *testing.T) {
	forty := strings.Repeat("ä", 40)
	require.Equal(t, forty, Cell([]byte(forty)))
	require.Equal(t, "abcdefghijklmno...ABCDEFGHIJKLMNO", Cell([]byte("abcdefghijklmno and some more ABCDEFGHIJKLMNO")))
}

// Whatever is written, no control character arrives, and JSON keeps its meaning.
func TestNothingControlsTheTerminal(t *testing.T) {
	const hostile = "a\x1b[2J\u009b2J\x7f\u202e\U000e0001\a\rb"
	var out, err bytes.Buffer
	s := &Screen{In: strings.NewReader("n\n"), InTerminal: true, Out: bufio.NewWriter(&out), Err: &err}
	s.Printf("%s", hostile)
	s.Remarkf("%s", hostile)
	require.ErrorIs(t, s.Confirm(t.Context(), hostile), ErrDeclined)
	table := s.NewTable(hostile, hostile)
	table.Add(hostile)
	s.Printf("%s\n", table.Render())
	require.NoError(t, s.Flush())
	shown := out.String() + err.String()

	out.Reset()
	require.NoError(t, s.JSON(hostile))
	require.NoError(t, s.Flush())
	var read string
	require.NoError(t, json.Unmarshal(out.Bytes(), &read))
	require.Equal(t, hostile, read)
	for _, r := range shown + out.String() {
		require.False(t, r != '\n' && strings.ContainsRune(hostile, r) && r != 'a' && r != 'b' && r != '[' && r != '2' && r != 'J', "%q", r)
	}
}

func TestJSONWriterKeepsCharactersWhole(t *testing.T) {
	var out bytes.Buffer
	s := &Screen{Out: bufio.NewWriter(&out)}
	w := s.JSONWriter()
	const text = "\"Grüße\"\n\"世界\"\n"
	for i := range len(text) {
		n, err := w.Write([]byte{text[i]})
		require.NoError(t, err)
		require.Equal(t, 1, n)
	}
	require.NoError(t, s.Flush())
	require.Equal(t, text, out.String())
}
