package loading

import (
	"fmt"
	"io"
	"slices"
	"unicode/utf16"
	"unicode/utf8"

	"golang.org/x/text/runes"
	"golang.org/x/text/transform"

	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// exportToStdout calls write with standard output. Where a shell may recode that, JSON is restricted
// to ASCII. CSV and variables have no escapes that their readers know, so they get a note.
func exportToStdout(screen *ui.Screen, format load.Format, write func(io.Writer) error) error {
	isJSON := format != load.CSV && format != load.Env
	switch {
	case isJSON && screen.MayRecode:
		return write(transform.NewWriter(asciiJSON{screen.JSONWriter()}, runes.ReplaceIllFormed()))
	case isJSON:
		return write(screen.JSONWriter())
	case !screen.MayRecode:
		return write(screen.Out)
	}
	var text asciiCheck
	err := write(io.MultiWriter(screen.Out, &text))
	if err == nil && text.hasOther {
		screen.Remarkf("Note: the export has characters that are not ASCII, which PowerShell 5.1 corrupts after | and >")
		screen.Remarkf("In that shell, name a file after the bucket, or use --format jsonl.")
	}
	return err
}

func isNotASCII(b byte) bool { return b >= utf8.RuneSelf }

// An asciiJSON escapes the characters of JSON that are not ASCII. Each write has whole characters.
type asciiJSON struct{ w io.Writer }

func (a asciiJSON) Write(text []byte) (int, error) {
	if !slices.ContainsFunc(text, isNotASCII) {
		return a.w.Write(text)
	}
	escaped := make([]byte, 0, 2*len(text))
	for _, unit := range utf16.Encode([]rune(string(text))) {
		if unit < utf8.RuneSelf {
			escaped = append(escaped, byte(unit))
		} else {
			escaped = fmt.Appendf(escaped, `\u%04x`, unit)
		}
	}
	_, err := a.w.Write(escaped)
	return len(text), err
}

// An asciiCheck notes whether it is given other bytes than ASCII.
type asciiCheck struct{ hasOther bool }

func (c *asciiCheck) Write(text []byte) (int, error) {
	c.hasOther = c.hasOther || slices.ContainsFunc(text, isNotASCII)
	return len(text), nil
}
