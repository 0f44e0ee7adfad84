// Package input opens the files that commands read, and notices if one changes meanwhile.
package input

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

const gzipMagic = "\x1f\x8b"

// A File is a file or standard input, for one pass.
type File struct {
	io.Reader                // decompresses gzip
	file         *StableFile // nil unless it is a regular file
	isCompressed bool
}

// canBeReadInPlace reports whether a file can be read again without a copy. Standard input is
// copied, because it need not start at the beginning of its file.
func (f File) canBeReadInPlace(name string) bool {
	return f.file != nil && !f.isCompressed && name != paths.Stdio
}

// Open opens a file or standard input with a progress bar.
func Open(t *task.Task, label, name string) (File, error) {
	in, err := openRaw(t, name)
	if err != nil {
		return File{}, err
	}
	var size int64
	file := AsStable(in)
	if file != nil {
		size = file.opened.Size() - file.start
		in = file.reader()
	}
	buffered := bufio.NewReader(io.TeeReader(ui.Interruptible(t.Ctx, in), t.UI.Progress(label, size)))
	magic, _ := buffered.Peek(len(gzipMagic)) // the next read returns the error
	if string(magic) != gzipMagic {
		return File{Reader: buffered, file: file}, nil
	}
	content, err := gzip.NewReader(buffered)
	if err != nil {
		return File{}, InFile(name, explainGzip(err))
	}
	return File{Reader: gzipReader{content}, file: file, isCompressed: true}, nil
}

func openRaw(t *task.Task, name string) (io.Reader, error) {
	if name == paths.Stdio && t.UI.InTerminal { // the command would seem to hang
		return nil, failure.Usagef("the file is missing: add its name, or < file")
	}
	if name == paths.Stdio {
		return t.UI.In, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	t.AtEnd(file.Close)
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if info.IsDir() {
		return nil, fmt.Errorf("%s is a directory", name)
	}
	return file, nil
}

// A gzipReader names the compression in its errors, which a parser would take for its own.
type gzipReader struct{ content *gzip.Reader }

func (r gzipReader) Read(p []byte) (int, error) {
	n, err := r.content.Read(p)
	return n, explainGzip(err)
}

func explainGzip(err error) error {
	_, isCorrupt := errors.AsType[flate.CorruptInputError](err)
	switch {
	case err == io.ErrUnexpectedEOF:
		return errors.New("the gzip file is truncated")
	case isCorrupt, err == gzip.ErrChecksum, err == gzip.ErrHeader:
		return fmt.Errorf("the gzip file is corrupt (%w)", err)
	}
	return err
}

// InFile adds the name of a file to an error.
func InFile(name string, err error) error {
	if name == paths.Stdio {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// OpenArchive opens an archive for random access, and returns its file if it is read in place. It
// copies standard input, pipes and compressed input to a temporary file, but only as far as they are
// read. Their size is then unknown.
func OpenArchive(t *task.Task, name string) (*io.SectionReader, *StableFile, error) {
	in, err := Open(t, "read", name)
	if err != nil {
		return nil, nil, err
	}
	if in.canBeReadInPlace(name) {
		return io.NewSectionReader(in.file.file, 0, in.file.opened.Size()), in.file, nil
	}
	file, err := t.TemporaryFile()
	if err != nil {
		return nil, nil, err
	}
	return io.NewSectionReader(&spool{source: in, file: file}, 0, math.MaxInt64), nil, nil
}
