package load

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"
)

var (
	// notJSON matches texts in quotes, which stay, and comments and unusual spaces.
	notJSON = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|//.*|(?m:^[ \t]*#.*)|(?s:/\*.*?\*/)|[\p{Z}\p{Cf}]+`)
	// lastComma matches texts, and a comma behind the last value.
	lastComma = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|,\s*(?:[\]}]|\z)`)
	// manyValues matches the end of an object and a comma before the next line.
	manyValues = regexp.MustCompile(`(?m)^(\{.*\}[ \t]*),[ \t]*$`)
)

// standardize turns relaxed JSON into standard JSON of the same length: spaces replace comments, unusual spaces, commas
// behind the last value, and commas between the lines of JSON Lines.
func standardize(text []byte, lines bool) []byte {
	blank := func(found []byte) []byte {
		return bytes.Map(func(r rune) rune {
			if r == '\n' {
				return r
			}
			return ' '
		}, found)
	}
	text = notJSON.ReplaceAllFunc(text, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return blank(found)
	})
	if lines {
		text = manyValues.ReplaceAll(text, []byte("$1 "))
	}
	return lastComma.ReplaceAllFunc(text, func(found []byte) []byte {
		if found[0] == ',' {
			found = append([]byte{' '}, found[1:]...)
		}
		return found
	})
}

// explain adds the line to an error of package json.
func (d *document) explain(err error) error {
	_, syntax := errors.AsType[*json.SyntaxError](err)
	switch line := d.text.next(); {
	case syntax && strings.HasPrefix(err.Error(), "invalid character"):
		return lineErrorf(line, `it is not JSON: %v: names and texts need straight double quotes ("), and a line end in a text is \n`, err)
	case syntax:
		return lineErrorf(line, "it is not JSON: %v", err)
	case errors.Is(err, io.ErrUnexpectedEOF), err == io.EOF:
		return lineErrorf(line, "the file ends in the middle of a value: is it complete?")
	case errors.Is(err, errTooLong):
		return lineErrorf(line, "a value has more than %d MiB", MaxValue>>20)
	}
	return err
}
