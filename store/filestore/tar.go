package filestore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// Archives have the format ustar of POSIX. Package archive/tar would do, but it makes every program that
// uses this one depend on C. Such a program needs more address space, and a C library.

// tarBlock is the size of a header. Files are padded to a multiple of it.
const tarBlock = 512

// tarMagic is the format and its version.
const tarMagic = "ustar\x0000"

// errTar is the error for bytes that are no header of ustar.
var errTar = errors.New("invalid tar header")

// A tarHeader describes a file in an archive.
type tarHeader struct {
	Name string
	Type byte // '0' is a regular file
	Size int64
}

// writeTar adds a regular file to an archive. The name has up to 100 bytes, or a directory of up to 155.
func writeTar(w io.Writer, name string, file io.Reader, size int64) error {
	dir := ""
	if len(name) > 100 {
		dir, name, _ = strings.Cut(name, "/")
	}
	if len(name) > 100 || len(dir) > 155 || size >= 1<<33 {
		return fmt.Errorf("filestore: no tar header for %q with %d bytes", name, size)
	}
	var h [tarBlock]byte
	copy(h[0:], name)
	copy(h[100:], fmt.Sprintf("%07o\x00%07o\x00%07o\x00%011o\x00%011o\x00", 0o600, 0, 0, size, 0))
	h[156] = '0'
	copy(h[257:], tarMagic)
	copy(h[329:], "0000000\x000000000\x00")
	copy(h[345:], dir)
	copy(h[148:], fmt.Sprintf("%06o\x00 ", tarSum(&h)))
	padding := make([]byte, tarPadding(size))
	member := io.MultiReader(bytes.NewReader(h[:]), io.LimitReader(file, size), bytes.NewReader(padding))
	n, err := io.Copy(w, member) // CopyN would drop an error of the last write
	if err == nil && n < tarBlock+size+tarPadding(size) {
		err = io.ErrUnexpectedEOF
	}
	return err
}

// endTar ends an archive.
func endTar(w io.Writer) error {
	_, err := io.Copy(w, bytes.NewReader(make([]byte, 2*tarBlock)))
	return err
}

// tarPadding returns the number of zeros behind a file.
func tarPadding(size int64) int64 { return -size & (tarBlock - 1) }

// A tarReader reads an archive from R, and nothing behind its end. Read reads from the current file.
type tarReader struct {
	io.LimitedReader
	padding int64
}

// Next returns the header of the next file, or io.EOF.
func (t *tarReader) Next() (*tarHeader, error) {
	if _, err := io.CopyN(io.Discard, t.R, t.N+t.padding); err != nil {
		return nil, unexpected(err)
	}
	var h [tarBlock]byte
	if _, err := io.ReadFull(t.R, h[:]); err != nil {
		return nil, err
	}
	if h == [tarBlock]byte{} {
		if _, err := io.ReadFull(t.R, h[:]); err != nil {
			return nil, err
		}
		if h == [tarBlock]byte{} {
			return nil, io.EOF
		}
		return nil, errTar
	}
	sum, sumErr := tarNumber(h[148:156])
	size, sizeErr := tarNumber(h[124:136])
	if sumErr != nil || sizeErr != nil || sum != tarSum(&h) || string(h[257:265]) != tarMagic {
		return nil, errTar
	}
	name := tarText(h[:100])
	if dir := tarText(h[345:500]); dir != "" {
		name = dir + "/" + name
	}
	t.N, t.padding = size, tarPadding(size)
	return &tarHeader{Name: name, Type: h[156], Size: size}, nil
}

// unexpected returns the error for an archive that ends too early.
func unexpected(err error) error {
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// tarSum returns the checksum of a header. Its own bytes count as spaces.
func tarSum(h *[tarBlock]byte) (sum int64) {
	for i, b := range h {
		if i >= 148 && i < 156 {
			b = ' '
		}
		sum += int64(b)
	}
	return sum
}

func tarNumber(field []byte) (int64, error) {
	n, err := strconv.ParseUint(strings.Trim(string(field), " \x00"), 8, 62)
	return int64(n), err
}

func tarText(field []byte) string {
	text, _, _ := bytes.Cut(field, []byte{0})
	return string(text)
}
