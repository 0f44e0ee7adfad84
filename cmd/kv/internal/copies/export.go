package copies

import (
	"bytes"
	"fmt"
	"io"
	"regexp"

	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// ExportError returns an error with advice if a file that was given as an archive looks like the
// output of "kv export". It returns nil for other files. Without it, the user would be told that an
// intact export is a corrupt backup.
func ExportError(name string, content io.ReaderAt) error {
	// A tar header is padded with zero bytes, so a start without any is not an archive.
	const tarHeaderSize = 512
	start, _ := io.ReadAll(io.NewSectionReader(content, 0, tarHeaderSize)) // an unreadable file is no export
	title := name
	if name == paths.Stdio {
		title = "the input"
	}
	switch {
	case bytes.IndexByte(start, 0) >= 0, !exportStart.Match(start):
		return nil
	case bytes.HasPrefix(start, []byte(`{"format":"revkv-export"`)):
		return fmt.Errorf("%s is an export, and was not written by \"kv backup\"\n\"kv load\" writes its values to a bucket. "+
			"To check it, and to get a directory for --dir or --from: kv import %s --dir <new directory>", title, ui.Quoted(name))
	}
	return fmt.Errorf("%s looks like an export of keys and values, and was not written by \"kv backup\"\n"+
		"\"kv load\" writes them to a bucket, and with --dry-run compares them.", title)
}

// exportStart matches the start of each format of "kv export": JSON, CSV and variables.
var exportStart = regexp.MustCompile(`^(\{|key,value|\w+=)`)
