// Package inputtest changes files while a test reads them.
package inputtest

import (
	"bytes"
	"fmt"
	"os"
	"time"
)

// FileChanges are ways to rewrite a file of lines, whose first half has been read.
var FileChanges = map[string]func(old []byte) []byte{
	"emptied":   func([]byte) []byte { return nil },
	"truncated": func(old []byte) []byte { return old[:len(old)*7/8] },
	"reordered": func(old []byte) []byte {
		first, rest, _ := bytes.Cut(old, []byte("\n"))
		return fmt.Appendf(nil, "%s%s\n", rest, first)
	},
	"rewritten": func(old []byte) []byte { return bytes.ReplaceAll(old, []byte("e"), []byte("a")) },
}

// RewriteFile replaces the content of a file in place, as ">" does. Its time then differs on any
// file system.
func RewriteFile(name string, content []byte) error {
	if err := os.WriteFile(name, content, 0o600); err != nil {
		return err
	}
	return os.Chtimes(name, time.Time{}, time.Now().Add(time.Minute))
}
