package wal

import (
	"bytes"
	"fmt"
	"io"
	"slices"

	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
)

// CopyTo writes the contents of the file to w, and verifies all bytes before it writes them. A
// second read of an encrypted file would decrypt it again (BenchmarkKeyCost), so its frames are
// written during the verification.
func (f *SnapshotFile) CopyTo(w io.Writer) error {
	frames := &format.Scanner{Reader: &format.Reader{Name: f.seg.name, File: f.seg.file, Size: f.end}, Salt: f.seg.Salt}
	out := &relay{file: f.seg.file, frames: frames, w: w}
	if crypt.IsEncrypted(f.seg.file) {
		frames.File = out
	}
	if err := f.verify(frames); err != nil && out.err == nil {
		return err
	}
	if err := out.finish(f.size); err != nil {
		return fmt.Errorf("back up %s: %w", f.seg.name, err)
	}
	return nil
}

// verify compares all checksums.
func (f *SnapshotFile) verify(frames *format.Scanner) error {
	_, start, err := format.ReadHeader(frames.Reader)
	if err != nil {
		return err
	}
	for frames.At = start; frames.At < f.end; {
		_, err := frames.NextSealed()
		if err == io.EOF {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
	}
	if f.end == f.size { // not sealed, so there is no index
		return nil
	}
	frames.File = f.seg.file // a relay would hold the whole index
	frames.Reset(f.size)
	return format.CheckIndex(frames.Reader, f.seg.Salt, f.end)
}

// A relay reads a file for a scanner, and writes the bytes that the scanner has passed.
type relay struct {
	file   io.ReaderAt
	frames *format.Scanner
	w      io.Writer

	written int64
	held    []byte // the bytes after those that are written
	err     error  // of w
}

// ReadAt implements io.ReaderAt.
func (r *relay) ReadAt(p []byte, off int64) (int, error) {
	if err := r.pass(); err != nil {
		return 0, err
	}
	from, have := off-r.written, int64(len(r.held))
	if from < 0 || from > have {
		return r.file.ReadAt(p, off)
	}
	var err error
	if missing := from + int64(len(p)) - have; missing > 0 {
		r.held = slices.Grow(r.held, int(missing))
		var n int
		n, err = r.file.ReadAt(r.held[have:have+missing], r.written+have)
		r.held = r.held[:have+int64(n)]
	}
	return copy(p, r.held[from:]), err
}

// pass writes the held bytes that are verified.
func (r *relay) pass() error {
	n := min(r.frames.At-r.written, int64(len(r.held)))
	if n == 0 || r.err != nil {
		return r.err
	}
	_, r.err = bytes.NewReader(r.held[:n]).WriteTo(r.w) // it reports a short write
	r.written += n
	r.held = append(r.held[:0], r.held[n:]...)
	return r.err
}

// finish writes the rest of a verified file.
func (r *relay) finish(size int64) error {
	if err := r.pass(); err != nil {
		return err
	}
	n, err := io.Copy(r.w, io.NewSectionReader(r.file, r.written, size-r.written))
	if err == nil && r.written+n < size {
		return io.ErrUnexpectedEOF
	}
	return err
}
