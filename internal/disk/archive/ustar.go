package archive

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Archives use the ustar format of POSIX. Package archive/tar is not used because it imports
// os/user, which links every program against the C library and enlarges its address space.

const (
	blockSize   = 512 // of a header; files are padded to a multiple of it
	ustarMagic  = "ustar\x0000"
	typeRegular = '0'
	fileMode    = 0o600
	maxFileSize = 1<<33 - 1 // 11 octal digits
)

// A block is the header of a file in an archive.
type block [blockSize]byte

func (b *block) name() []byte     { return b[0:100] }
func (b *block) mode() []byte     { return b[100:108] }
func (b *block) uid() []byte      { return b[108:116] }
func (b *block) gid() []byte      { return b[116:124] }
func (b *block) size() []byte     { return b[124:136] }
func (b *block) modTime() []byte  { return b[136:148] }
func (b *block) checksum() []byte { return b[148:156] }
func (b *block) typeFlag() []byte { return b[156:157] }
func (b *block) magic() []byte    { return b[257:265] }
func (b *block) devMajor() []byte { return b[329:337] }
func (b *block) devMinor() []byte { return b[337:345] }
func (b *block) prefix() []byte   { return b[345:500] }

// sum computes the checksum of a header, in which the checksum field counts as spaces.
func (b *block) sum() (sum int64) {
	for _, c := range b {
		sum += int64(c)
	}
	for _, c := range b.checksum() {
		sum += ' ' - int64(c)
	}
	return sum
}

// errHeader is the error for a block that is not a ustar header.
var errHeader = errors.New("invalid tar header")

// A fileHeader describes a file in an archive.
type fileHeader struct {
	Name string
	Type byte
	Size int64
}

// Header returns the header of a regular file. A name of more than 100 bytes is split at its slash.
func Header(name string, size int64) ([]byte, error) {
	var b block
	prefix := ""
	if len(name) > len(b.name()) {
		prefix, name, _ = strings.Cut(name, "/")
	}
	if len(name) > len(b.name()) || len(prefix) > len(b.prefix()) || size > maxFileSize {
		return nil, fmt.Errorf("filestore: file %q with %d bytes does not fit in a tar header", name, size)
	}
	copy(b.name(), name)
	copy(b.prefix(), prefix)
	copy(b.magic(), ustarMagic)
	b.typeFlag()[0] = typeRegular
	putOctal(b.mode(), fileMode)
	putOctal(b.size(), size)
	for _, field := range [][]byte{b.uid(), b.gid(), b.modTime(), b.devMajor(), b.devMinor()} {
		putOctal(field, 0)
	}
	copy(b.checksum(), fmt.Sprintf("%06o\x00 ", b.sum()))
	return b[:], nil
}

// writeFile adds a regular file to an archive. contents writes exactly size bytes.
func writeFile(w io.Writer, name string, size int64, contents func(io.Writer) error) error {
	header, err := Header(name, size)
	if err != nil {
		return err
	}
	if err := writeAll(w, header); err != nil {
		return err
	}
	if err := contents(w); err != nil {
		return err
	}
	return writeAll(w, make([]byte, padding(size)))
}

// writeTrailer ends an archive with two blocks of zeros.
func writeTrailer(w io.Writer) error { return writeAll(w, make([]byte, 2*blockSize)) }

// writeAll skips an empty write, and reports a short one.
func writeAll(w io.Writer, data []byte) error {
	_, err := bytes.NewReader(data).WriteTo(w)
	return err
}

// padding returns the number of zeros after a file of the given size.
func padding(size int64) int64 { return -size & (blockSize - 1) }

// A tarReader reads an archive from R, and nothing after its end. Read reads the current file.
type tarReader struct {
	io.LimitedReader
	padding int64
}

// Next returns the header of the next file, or io.EOF.
func (t *tarReader) Next() (*fileHeader, error) {
	_, err := io.CopyN(io.Discard, t.R, t.N+t.padding)
	if err == io.EOF {
		return nil, io.ErrUnexpectedEOF
	}
	if err != nil {
		return nil, err
	}
	var b block
	if _, err := io.ReadFull(t.R, b[:]); err != nil {
		return nil, err
	}
	if b == (block{}) {
		return nil, t.readTrailer()
	}
	sum, sumErr := parseOctal(b.checksum())
	size, sizeErr := parseOctal(b.size())
	if sumErr != nil || sizeErr != nil || sum != b.sum() || string(b.magic()) != ustarMagic {
		return nil, errHeader
	}
	name := parseString(b.name())
	if prefix := parseString(b.prefix()); prefix != "" {
		name = prefix + "/" + name
	}
	t.N = size
	t.padding = padding(size)
	return &fileHeader{Name: name, Type: b.typeFlag()[0], Size: size}, nil
}

// readTrailer reads the second block of the trailer, and returns io.EOF if it is valid.
func (t *tarReader) readTrailer() error {
	var b block
	if _, err := io.ReadFull(t.R, b[:]); err != nil {
		return err
	}
	if b != (block{}) {
		return errHeader
	}
	return io.EOF
}

// putOctal fills a field with an octal number and a terminating zero byte.
func putOctal(field []byte, n int64) { copy(field, fmt.Sprintf("%0*o\x00", len(field)-1, n)) }

func parseOctal(field []byte) (int64, error) {
	n, err := strconv.ParseUint(strings.Trim(string(field), " \x00"), 8, 62)
	return int64(n), err
}

func parseString(field []byte) string {
	s, _, _ := bytes.Cut(field, []byte{0})
	return string(s)
}
