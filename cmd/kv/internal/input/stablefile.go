package input

import (
	"bytes"
	"errors"
	"hash/maphash"
	"io"
	"io/fs"
	"math"
	"os"
)

// stableChunk is how many bytes share a hash in a StableFile.
const stableChunk = 256 << 10

var chunkSeed = maphash.MakeSeed()

// ErrFileChanged means that a file was rewritten while a command read it.
var ErrFileChanged = errors.New("the file has changed while it was being read: repeat the command when it is complete")

// A StableFile reads a regular file that another program may rewrite concurrently. All readers get
// the same version of the content, or ErrFileChanged. The content ends where the first reader finds
// the end.
//
// It keeps a hash of each chunk. A temporary copy would need a writable directory with room for it.
type StableFile struct {
	file   *os.File
	start  int64       // the offset of the content
	opened fs.FileInfo // when it was opened
	ended  fs.FileInfo // when its end was first read, or nil

	sums     []uint64 // of the chunks that have been read
	size     int64    // of those chunks
	endsLine bool     // the last of them ends with a line

	chunk  []byte // the last one that was read
	offset int64  // of chunk
	err    error  // once a read has failed, all do
}

// AsStable returns nil unless r is a regular file.
func AsStable(r io.Reader) *StableFile {
	file, isFile := r.(*os.File)
	if !isFile {
		return nil
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return nil
	}
	start, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return nil
	}
	return &StableFile{file: file, start: start, opened: info}
}

// reader returns a reader from the start. Readers must not be used concurrently.
func (f *StableFile) reader() io.Reader { return io.NewSectionReader(f, 0, math.MaxInt64) }

// ReadAt implements io.ReaderAt, for offsets up to the end of what has been read.
func (f *StableFile) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) && f.err == nil {
		at := offset + int64(n)
		switch {
		case at >= f.offset && at < f.offset+int64(len(f.chunk)):
			n += copy(p[n:], f.chunk[at-f.offset:])
		case at < f.size:
			f.err = f.readAgain(int(at / stableChunk))
		case f.ended != nil:
			return n, io.EOF
		default:
			f.err = f.readNext()
		}
	}
	return n, f.err
}

// readNext reads a chunk for the first time. It advances the offset of the file, which other
// programs share if that is standard input.
func (f *StableFile) readNext() error {
	info, err := f.file.Stat()
	if err != nil {
		return err
	}
	if err := f.readChunk(f.file, f.size); err != nil {
		return err
	}
	if len(f.chunk) > 0 {
		f.sums = append(f.sums, maphash.Bytes(chunkSeed, f.chunk))
		f.size += int64(len(f.chunk))
		text := bytes.TrimSuffix(f.chunk, []byte{0}) // of UTF-16
		f.endsLine = bytes.HasSuffix(text, []byte("\n")) || bytes.HasSuffix(text, []byte("\r"))
	}
	if len(f.chunk) == stableChunk {
		return nil
	}
	f.ended = info
	return f.verify() // or the chunks could be from two versions
}

func (f *StableFile) readAgain(index int) error {
	offset := int64(index) * stableChunk
	if err := f.readChunk(io.NewSectionReader(f.file, f.start+offset, f.size-offset), offset); err != nil {
		return err
	}
	if maphash.Bytes(chunkSeed, f.chunk) != f.sums[index] {
		return ErrFileChanged
	}
	return nil
}

func (f *StableFile) readChunk(r io.Reader, offset int64) error {
	if f.chunk == nil {
		f.chunk = make([]byte, stableChunk)
	}
	n, err := io.ReadFull(r, f.chunk[:stableChunk])
	f.chunk = f.chunk[:n]
	f.offset = offset
	if err == io.EOF || err == io.ErrUnexpectedEOF {
		return nil
	}
	return err
}

// verify returns an error unless the file still has the content, after its end has been read.
// Appended data is no change.
func (f *StableFile) verify() error {
	if f.err != nil || !f.IsModified() {
		return f.err
	}
	if f.start+f.size < f.opened.Size() {
		f.err = ErrFileChanged
	}
	for i := 0; i < len(f.sums) && f.err == nil; i++ {
		f.err = f.readAgain(i)
	}
	return f.err
}

// isInMemory reports whether readers need the file no more, after its end has been read.
func (f *StableFile) isInMemory() bool { return f.err == nil && int64(len(f.chunk)) == f.size }

// IsModified reports whether the size or the time of the file has changed since it was opened.
func (f *StableFile) IsModified() bool { return f.isModifiedSince(f.opened) }

func (f *StableFile) isModifiedSince(before fs.FileInfo) bool {
	now, err := f.file.Stat()
	return err == nil && (now.Size() != before.Size() || !now.ModTime().Equal(before.ModTime()))
}

// currentSize returns how many bytes the file now has from the start of the content, or 0 if that is unknown.
func (f *StableFile) currentSize() int64 {
	now, err := f.file.Stat()
	if err != nil {
		return 0
	}
	return now.Size() - f.start
}

// hasGrown reports whether the file is larger than when it was opened, so that its writer may not
// have finished.
func (f *StableFile) hasGrown() bool { return f.start+f.currentSize() > f.opened.Size() }

// cutsLine reports whether the file now continues the last line of the content.
func (f *StableFile) cutsLine() bool {
	if f.endsLine {
		return false
	}
	next := make([]byte, 2)
	_, _ = f.file.ReadAt(next, f.start+f.size) // without more bytes, the line is still incomplete
	next = bytes.TrimPrefix(next, []byte{0})   // of UTF-16
	return next[0] != '\n' && next[0] != '\r'
}

// isOutdated reports whether the file has been modified since its end was read.
func (f *StableFile) isOutdated() bool { return f.ended != nil && f.isModifiedSince(f.ended) }
