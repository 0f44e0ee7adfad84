package ui

import (
	"bufio"
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrintableASCIIStopsAtAnyOtherByte(t *testing.T) {
	const length = 19
	for _, filler := range []string{" ", "~"} {
		for c := range 256 {
			for at := range length {
				text := bytes.Repeat([]byte(filler), length)
				text[at] = byte(c)
				want := at
				if ' ' <= c && c <= '~' {
					want = length
				}
				require.Equal(t, want, PrintableASCII(text))
				require.Equal(t, want, PrintableASCII(string(text)))
			}
		}
	}
}

func TestJSONWriterIgnoresWhereWritesEnd(t *testing.T) {
	const text = "plain\n€ \u202e \xe2\x82 plain é\n"
	for first := range len(text) {
		for second := first; second < len(text); second++ {
			var out strings.Builder
			s := &Screen{Out: bufio.NewWriter(&out)}
			w := s.JSONWriter()
			for _, part := range []string{text[:first], text[first:second], text[second:]} {
				_, err := w.Write([]byte(part))
				require.NoError(t, err)
			}
			require.NoError(t, s.Flush())
			require.Equal(t, "plain\n€ \\u202e \ufffd\ufffd plain é\n", out.String())
		}
	}
}
