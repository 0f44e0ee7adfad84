package main

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A callCounter records what is written to it, until it has an error.
type callCounter struct {
	text  strings.Builder
	calls int
	err   error
}

func (c *callCounter) Write(p []byte) (int, error) {
	c.calls++
	if c.err != nil {
		return 0, c.err
	}
	return c.text.Write(p)
}

func TestWriteBuffered(t *testing.T) {
	const line, lines = "a line\n", 1000
	writeLines := func(result error) func(io.Writer) error {
		return func(w io.Writer) error {
			for range lines {
				_, err := io.WriteString(w, line)
				require.NoError(t, err)
			}
			return result
		}
	}
	errSource, errFull := errors.New("the source fails"), errors.New("the disk is full")
	for _, result := range []error{nil, errSource} {
		var file callCounter
		require.Equal(t, result, writeBuffered(&file, writeLines(result)))
		require.Equal(t, strings.Repeat(line, lines), file.text.String())
		require.Equal(t, 1, file.calls)
	}
	require.Equal(t, errFull, writeBuffered(&callCounter{err: errFull}, writeLines(nil)))
	require.Equal(t, errSource, writeBuffered(&callCounter{err: errFull}, writeLines(errSource)))
}
