package crypt

import (
	"bytes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/revkv/kv/store"
)

// After its header, a file of a backup consists of chunks. Each has a prefix with the length of its
// plaintext, and is sealed with a random nonce. Its number and its prefix are the additional data,
// so chunks cannot be moved. Only the last chunk can be short. Its prefix has lastFlag, which shows
// truncation, and lets a reader stop at the end of a backup in a longer stream.
const (
	chunkLen  = 64 << 10
	prefixLen = 4
	lastFlag  = 1 << 31
	sealedLen = prefixLen + chunkLen + gcmOverhead
)

func additionalData(number int64, prefix uint32) []byte {
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, uint64(number)), prefix)
}

// chunksPerWrite bounds the buffer of a sealer. A write for each chunk takes the system almost twice
// as long (BenchmarkKeyCost).
const chunksPerWrite = 4

// A sealer encrypts a stream in chunks. It buffers the latest chunk until more data follows,
// because the final chunk needs lastFlag.
type sealer struct {
	aead          cipher.AEAD
	w             io.Writer
	number        int64 // of the buffered chunk, s.plain
	plain, sealed []byte
	err           error // of a write; the chunks cannot be continued after it
}

// seal appends the chunk with the current number to s.sealed.
func (s *sealer) seal(plain []byte, flag uint32) {
	prefix := uint32(len(plain)) | flag
	s.sealed = binary.BigEndian.AppendUint32(s.sealed, prefix)
	s.sealed = s.aead.Seal(s.sealed, nil, plain, additionalData(s.number, prefix))
}

// last encrypts the buffered chunk as the final one. The result is valid until the next call.
func (s *sealer) last() ([]byte, error) {
	s.sealed = s.sealed[:0]
	s.seal(s.plain, lastFlag)
	return s.sealed, s.err
}

func (s *sealer) Write(p []byte) (n int, err error) {
	for s.err == nil && len(s.plain)+len(p)-n > chunkLen {
		taken := s.sealSome(p[n:])
		if s.err = writeAll(s.w, s.sealed); s.err == nil {
			n += taken
		}
	}
	if s.err != nil {
		return n, s.err
	}
	s.plain = append(s.plain, p[n:]...)
	return len(p), nil
}

// writeAll also reports a short write for which w returns no error.
func writeAll(w io.Writer, data []byte) error {
	_, err := bytes.NewReader(data).WriteTo(w)
	return err
}

// sealSome encrypts up to chunksPerWrite full chunks from s.plain and p into s.sealed, and returns
// how many bytes of p it has consumed. It leaves at least one byte for the final chunk.
func (s *sealer) sealSome(p []byte) (n int) {
	s.sealed = s.sealed[:0]
	for len(s.sealed) < chunksPerWrite*sealedLen && len(s.plain)+len(p)-n > chunkLen {
		chunk := p[n:][:chunkLen-len(s.plain)]
		n += len(chunk)
		if len(s.plain) > 0 {
			chunk = append(s.plain, chunk...)
			s.plain = chunk[:0]
		}
		s.seal(chunk, 0)
		s.number++
	}
	return n
}

// An opener reads one chunk at a time.
type opener struct {
	aead  cipher.AEAD
	name  string // for errors
	start int64  // the offset of the first chunk, for errors

	isOpen        bool // the fields below describe a chunk
	number        int64
	isLast        bool
	plain, sealed []byte
}

// open reads the chunk with a number from r, and nothing after it.
func (o *opener) open(r io.Reader, number int64) (err error) {
	o.isOpen = false
	var encoded [prefixLen]byte
	if err := o.readFull(r, encoded[:], number); err != nil {
		return err
	}
	prefix := binary.BigEndian.Uint32(encoded[:])
	size := int(prefix &^ lastFlag)
	if size > chunkLen {
		return o.corrupt(number, "changed")
	}
	o.sealed = slices.Grow(o.sealed[:0], size+gcmOverhead)[:size+gcmOverhead]
	if err := o.readFull(r, o.sealed, number); err != nil {
		return err
	}
	o.plain, err = o.aead.Open(o.plain[:0], nil, o.sealed, additionalData(number, prefix))
	if err != nil {
		return o.corrupt(number, "changed")
	}
	o.isOpen, o.number, o.isLast = true, number, prefix&lastFlag != 0
	return nil
}

func (o *opener) readFull(r io.Reader, p []byte, number int64) error {
	for len(p) > 0 { // io.ReadFull could not tell the end from an io.ErrUnexpectedEOF of r
		n, err := r.Read(p)
		p = p[n:]
		switch {
		case len(p) == 0:
		case errors.Is(err, io.EOF):
			return o.corrupt(number, "cut off")
		case err != nil:
			return err
		}
	}
	return nil
}

func (o *opener) corrupt(number int64, how string) error {
	return &store.CorruptError{File: o.name, Offset: o.start + number*sealedLen, Reason: "the encrypted bytes were " + how}
}

// A chunkStream reads chunks in order.
type chunkStream struct {
	opener
	r      io.Reader
	next   int64
	unread []byte
	err    error
}

func (s *chunkStream) Read(p []byte) (int, error) {
	for len(s.unread) == 0 {
		if s.err == nil && s.isLast {
			s.err = io.EOF
		}
		if s.err == nil {
			s.err = s.open(s.r, s.next)
		}
		if s.err != nil {
			return 0, s.err
		}
		s.unread = s.plain
		s.next++
	}
	n := copy(p, s.unread)
	s.unread = s.unread[n:]
	return n, nil
}

// A chunkFile reads chunks in any order.
type chunkFile struct {
	chunks *io.SectionReader

	mu sync.Mutex // guards the opener, and is held during a read
	opener
}

func newChunkFile(aead cipher.AEAD, name string, r io.ReaderAt, start, end int64) *chunkFile {
	return &chunkFile{chunks: io.NewSectionReader(r, start, end-start), aead: aead, name: name, start: start}
}

func (f *chunkFile) load(number int64) error {
	if f.isOpen && f.number == number {
		return nil
	}
	return f.open(io.NewSectionReader(f.chunks, number*sealedLen, sealedLen), number)
}

// lastNumber returns the number of the chunk with which the file ends.
func (f *chunkFile) lastNumber() int64 { return max(f.chunks.Size()-1, 0) / sealedLen }

// maxSize returns the length of the plaintext if the file is intact. It reads nothing.
func (f *chunkFile) maxSize() int64 {
	return max(f.chunks.Size()-(f.lastNumber()+1)*(prefixLen+gcmOverhead), 0)
}

// Size checks that the file ends with its last chunk, and returns the length of the plaintext.
func (f *chunkFile) Size() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := f.lastNumber()
	if err := f.load(last); err != nil {
		return 0, err
	}
	size := last*chunkLen + int64(len(f.plain))
	if !f.isLast || size != f.maxSize() {
		return 0, f.corrupt(last, "cut off or extended")
	}
	return size, nil
}

// ReadAt implements io.ReaderAt. It returns io.EOF only after the last chunk.
func (f *chunkFile) ReadAt(p []byte, off int64) (n int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for n < len(p) {
		at := off + int64(n)
		number := min(at/chunkLen, f.lastNumber())
		if f.isOpen && f.isLast { // the size of a spooled pipe is only an upper bound
			number = min(number, f.number)
		}
		if err := f.load(number); err != nil {
			return n, err
		}
		switch at -= f.number * chunkLen; {
		case at < int64(len(f.plain)):
			n += copy(p[n:], f.plain[at:])
		case f.isLast:
			return n, io.EOF
		default:
			return n, f.corrupt(f.number+1, "cut off")
		}
	}
	return n, nil
}
