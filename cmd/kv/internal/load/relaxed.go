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
	// beginsJSON matches an object or a list, which comments can precede.
	beginsJSON = regexp.MustCompile(`^(?:[\s\p{Z}\p{Cf}]|(?://|#).*\n|(?s:/\*.*?\*/))*[{\[]`)
	// notJSON matches texts in quotes, which stay, and comments and unusual spaces.
	notJSON = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|//.*|(?m:^[ \t]*#.*)|(?s:/\*.*?\*/)|[\p{Z}\p{Cf}]+`)
	// lastComma matches texts, and a comma behind the last value.
	lastComma = regexp.MustCompile(`("(?:[^"\\]|\\.)*")|,(\s*(?:[\]}]|\z))`)
	// manyValues matches the end of an object and a comma before the next line.
	manyValues = regexp.MustCompile(`(?m)^(\{.*\}[ \t]*),[ \t]*$`)
)

// standardize turns relaxed JSON into standard JSON with the same lines. It removes comments, unusual spaces, commas behind
// the last value, and commas between the lines of JSON Lines.
func standardize(text []byte, lines bool) []byte {
	text = notJSON.ReplaceAllFunc(text, func(found []byte) []byte {
		if found[0] == '"' {
			return found
		}
		return []byte(" " + strings.Repeat("\n", bytes.Count(found, []byte("\n"))))
	})
	if lines {
		text = manyValues.ReplaceAll(text, []byte("$1"))
	}
	return lastComma.ReplaceAll(text, []byte("$1$2"))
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
