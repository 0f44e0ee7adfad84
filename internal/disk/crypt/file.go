package crypt

import (
	"bytes"
	"crypto/cipher"
	"crypto/sha256"
	"errors"
	"math"
	"sync"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A file is encrypted with its keystream. Two different writes to one offset would reveal the
// difference of their plaintexts, so each byte can be written once, even after Truncate.
type file struct {
	shifted
	keystream  keystream
	writer     *writer // nil if the file was opened for reading
	unreadable error   // why its label could not be read
	isOutdated bool    // see IsOutdated
}

// A writer tracks which part of a keystream is spent: it has encrypted data, and must not encrypt
// different data.
type writer struct {
	mu        sync.Mutex    // guards the fields below, and is held during a write
	low, high int64         // the keystream is spent between these offsets
	stream    cipher.Stream // continues at high, or is nil
	remembers bool          // see AllowRepeat
	last      *write        // the last write, if it can be repeated
}

func newWriter() *writer { return &writer{low: math.MaxInt64} }

type write struct {
	off int64
	sum [sha256.Size]byte
}

// IsEncrypted reports whether a file is encrypted. Each of its bytes can then be written only once,
// even after Truncate. Only zeros can replace it, and only a failed write can be repeated.
func IsEncrypted(f vfs.File) bool {
	_, ok := f.(*file)
	return ok
}

// AllowRepeat permits a retry of the next write to a new file, with the same bytes at the same
// offset, even if that write succeeds.
func AllowRepeat(to vfs.File) {
	if f, ok := to.(*file); ok && f.writer != nil {
		f.writer.mu.Lock()
		defer f.writer.mu.Unlock()
		f.writer.remembers = true
	}
}

// MinBlank is the length of the shortest run of zeros on the disk that ReadAt recognizes as
// unwritten, and returns without decrypting it. Preallocated zeros are not encrypted, because that
// would reveal the keystream of later appends. Ciphertext of this length is all zeros with a
// probability of 2^-64.
const MinBlank = 8

func isZeros(p []byte) bool { return len(p) == 0 || p[0] == 0 && bytes.Equal(p[1:], p[:len(p)-1]) }

// ReadAt implements vfs.File. Unwritten bytes read as zeros only if the entire range is unwritten.
func (f *file) ReadAt(p []byte, off int64) (int, error) {
	if f.unreadable != nil {
		return 0, f.unreadable
	}
	n, err := f.shifted.ReadAt(p, off)
	if n < MinBlank || !isZeros(p[:n]) {
		f.keystream.xor(p[:n], off)
	}
	return n, err
}

const writeLen = 256 << 10

var writeBuffers = sync.Pool{New: func() any { return new([writeLen]byte) }}

// WriteAt implements vfs.File. A write spends its keystream even if it fails. It can then be
// repeated, because the same bytes at the same offset give the same ciphertext.
func (f *file) WriteAt(p []byte, off int64) (n int, err error) {
	w := f.writer
	if w == nil {
		return 0, errRewrite
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	end := off + int64(len(p))
	isSpent := off < w.high && end > w.low
	if isSpent && (w.last == nil || *w.last != write{off, sha256.Sum256(p)}) {
		if isZeros(p) { // they erase a failed append, and are stored as they are
			return f.shifted.WriteAt(p, off)
		}
		return 0, errRewrite
	}
	stream := w.stream
	if stream == nil || off != w.high {
		stream = f.keystream.at(off)
	}
	w.low, w.high = min(w.low, off), max(w.high, end)
	w.stream, w.last = nil, nil

	buf := writeBuffers.Get().(*[writeLen]byte)
	defer writeBuffers.Put(buf)
	for n < len(p) && err == nil {
		part := buf[:min(writeLen, len(p)-n)]
		stream.XORKeyStream(part, p[n:][:len(part)])
		var written int
		written, err = f.shifted.WriteAt(part, off+int64(n))
		n += written
	}
	if err == nil && end == w.high {
		w.stream = stream
	}
	if err != nil || w.remembers {
		w.last = &write{off, sha256.Sum256(p)}
		w.remembers = false
	}
	return n, err
}

// A shifted file hides its header by adding its length to all offsets. It implements the optional
// interfaces of package vfs, and delegates to the underlying file where that does too.
type shifted struct {
	vfs.File
	start int64 // the length of the header
}

var (
	_ vfs.Mapper    = (*shifted)(nil)
	_ vfs.Allocator = (*shifted)(nil)
	_ vfs.Parker    = (*shifted)(nil)
)

func (f *shifted) ReadAt(p []byte, off int64) (int, error)  { return f.File.ReadAt(p, off+f.start) }
func (f *shifted) WriteAt(p []byte, off int64) (int, error) { return f.File.WriteAt(p, off+f.start) }
func (f *shifted) Truncate(size int64) error                { return f.File.Truncate(size + f.start) }

func (f *shifted) Size() (int64, error) {
	size, err := f.File.Size()
	return max(size-f.start, 0), err
}

func (f *shifted) Allocate(from, to int64) error {
	if a, ok := f.File.(vfs.Allocator); ok {
		return a.Allocate(from+f.start, to+f.start)
	}
	_, err := f.File.WriteAt(make([]byte, to-from), from+f.start)
	return err
}

// as calls do if the underlying file has an interface, and returns otherwise if not.
func as[T any](f *shifted, otherwise error, do func(T) error) error {
	if t, ok := f.File.(T); ok {
		return do(t)
	}
	return otherwise
}

func (f *shifted) Map(size int64, write bool) error {
	return as(f, errors.ErrUnsupported, func(m vfs.Mapper) error { return m.Map(size+f.start, write) })
}

func (f *shifted) Detach() error { return as(f, errors.ErrUnsupported, vfs.Mapper.Detach) }
func (f *shifted) Check() error  { return as(f, nil, vfs.Parker.Check) }
func (f *shifted) Park() error   { return as(f, nil, vfs.Parker.Park) }
func (f *shifted) Hold() error   { return as(f, nil, vfs.Parker.Hold) }

func (f *shifted) Release() {
	if p, ok := f.File.(vfs.Parker); ok {
		p.Release()
	}
}

// mapped is implemented by memory-mapped files, which accept read-ahead hints from a scan.
type mapped interface {
	Prefetch(off int64, n int)
	Touch(off int64)
	Load(from, to int64)
}

func (f *shifted) Prefetch(off int64, n int) {
	if m, ok := f.File.(mapped); ok {
		m.Prefetch(off+f.start, n)
	}
}

func (f *shifted) Touch(off int64) {
	if m, ok := f.File.(mapped); ok {
		m.Touch(off + f.start)
	}
}

func (f *shifted) Load(from, to int64) {
	if m, ok := f.File.(mapped); ok {
		m.Load(from+f.start, to+f.start)
	}
}
