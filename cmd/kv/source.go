package main

import (
	"bufio"
	"compress/flate"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// This file opens the files that commands read.

const gzipMagic = "\x1f\x8b"

// An openedFile is a file or standard input, for one pass.
type openedFile struct {
	io.Reader                // decompresses gzip
	file         *stableFile // nil unless it is a regular file
	isCompressed bool
}

// canBeReadInPlace reports whether a file can be read again without a copy. Standard input is
// copied, because it need not start at the beginning of its file.
func (f openedFile) canBeReadInPlace(name string) bool {
	return f.file != nil && !f.isCompressed && name != stdio
}

// open opens a file or standard input with a progress bar.
func (t *task) open(label, name string) (openedFile, error) {
	in, err := t.openRaw(name)
	if err != nil {
		return openedFile{}, err
	}
	var size int64
	file := asStable(in)
	if file != nil {
		size = file.opened.Size() - file.start
		in = file.reader()
	}
	buffered := bufio.NewReader(io.TeeReader(ui.Interruptible(t.ctx, in), t.ui.Progress(label, size)))
	magic, _ := buffered.Peek(len(gzipMagic)) // the next read returns the error
	if string(magic) != gzipMagic {
		return openedFile{Reader: buffered, file: file}, nil
	}
	content, err := gzip.NewReader(buffered)
	if err != nil {
		return openedFile{}, inFile(name, explainGzip(err))
	}
	return openedFile{Reader: gzipReader{content}, file: file, isCompressed: true}, nil
}

func (t *task) openRaw(name string) (io.Reader, error) {
	if name == stdio && t.ui.InTerminal { // the command would seem to hang
		return nil, usagef("the file is missing: add its name, or < file")
	}
	if name == stdio {
		return t.ui.In, nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	t.atEnd(file.Close)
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

// A source is a file for several passes, which all get the same content or fail.
type source struct {
	read         func() io.Reader // from the start
	file         *stableFile      // as in openedFile
	inPlace      bool             // each pass reads file, and not a copy
	isCompressed bool
}

// openSource copies standard input, pipes and compressed input to a temporary file.
func (t *task) openSource(label, name string) (source, error) {
	in, err := t.open("read", name)
	if err != nil {
		return source{}, err
	}
	if in.canBeReadInPlace(name) {
		return t.sourceOf(label, in.file), nil
	}
	file, err := t.temporaryFile()
	if err != nil {
		return source{}, err
	}
	s := &spool{source: in, file: file}
	read := func() io.Reader {
		r := io.NewSectionReader(s, 0, math.MaxInt64)
		if s.err == nil { // the input is interruptible, and has a progress bar
			return r
		}
		return io.TeeReader(ui.Interruptible(t.ctx, r), t.ui.Progress(label, s.size))
	}
	return source{read: read, file: in.file, isCompressed: in.isCompressed}, nil
}

// sourceOf returns a source that reads a file in place.
func (t *task) sourceOf(label string, file *stableFile) source {
	const passes = 2
	bar := t.ui.Progress(label, passes*file.opened.Size())
	read := func() io.Reader { return io.TeeReader(ui.Interruptible(t.ctx, file.reader()), bar) }
	return source{read: read, file: file, inPlace: true}
}

var errUnfinishedFile = errors.New("the file is still being written: repeat the command when it is complete")

// checkFinished returns an error if a file has grown, and the last line that was read is incomplete.
func (s source) checkFinished() error {
	if !s.isCompressed && s.hasGrown() && s.file.cutsLine() {
		return errUnfinishedFile
	}
	return nil
}

// withAppended returns the file as it is now, or nil unless it continues after the end that was read.
// It fails if the file is larger because it was rewritten, or because its last line was incomplete.
func (s source) withAppended(ctx context.Context) (func() io.Reader, error) {
	if s.file == nil {
		return nil, nil
	}
	size := s.file.currentSize()
	if size <= s.file.size {
		return nil, nil
	}
	if err := s.file.verify(); err != nil {
		return nil, err
	}
	if err := s.checkFinished(); err != nil {
		return nil, err
	}
	return func() io.Reader {
		raw := ui.Interruptible(ctx, io.NewSectionReader(s.file.file, s.file.start, size))
		if !s.isCompressed {
			return raw
		}
		content := new(gzip.Reader)
		_ = content.Reset(raw) // the first read returns the error
		return gzipReader{content}
	}, nil
}

// hasGrown reports whether the file has grown since it was opened, even during the first pass.
func (s source) hasGrown() bool { return s.file != nil && s.file.hasGrown() }

// copyOrVerify returns a source that reads a copy of the file, after the first pass. Without room
// for one, it only checks that the file has not changed so far.
func (t *task) copyOrVerify(s source) (source, error) {
	if !s.inPlace || s.file.isInMemory() {
		return s, nil
	}
	file, err := t.temporaryFile()
	if err != nil {
		return s, s.file.verify()
	}
	size, err := io.Copy(file, s.read())
	if err != nil {
		_ = file.Truncate(0) // the space is also freed at the exit
		return s, s.file.verify()
	}
	read := func() io.Reader { return ui.Interruptible(t.ctx, io.NewSectionReader(file, 0, size)) }
	return source{read: read, file: s.file}, nil
}

// checkUnchanged returns the error that another pass would get from a change of the file.
func (s source) checkUnchanged() error {
	if !s.inPlace || s.file.isInMemory() {
		return nil
	}
	return s.file.verify()
}

// isOutdated reports whether the file has been modified since the first pass.
func (s source) isOutdated() bool { return s.file != nil && s.file.isOutdated() }

// namingChange adds the name of a file to the error that it has changed.
func namingChange(name string, err error) error {
	if errors.Is(err, errFileChanged) {
		return inFile(name, err)
	}
	return err
}

const outdatedNote = "the file was modified after it had been checked, and that change is left out"

// A spool lets a pipe be read several times. It copies only as much to a file as has been read, so
// that invalid input is rejected before it fills the disk.
type spool struct {
	source io.Reader
	file   *os.File
	size   int64
	err    error // why the source has ended; io.EOF if the file is complete
}

// ReadAt implements io.ReaderAt, but not for concurrent calls.
func (s *spool) ReadAt(p []byte, offset int64) (int, error) {
	if missing := offset + int64(len(p)) - s.size; missing > 0 && s.err == nil {
		const chunkSize = 64 << 10
		var copied int64
		copied, s.err = io.CopyN(io.NewOffsetWriter(s.file, s.size), s.source, max(missing, chunkSize))
		s.size += copied
	}
	n, err := s.file.ReadAt(p, offset)
	if err == io.EOF {
		return n, s.err
	}
	return n, err
}
