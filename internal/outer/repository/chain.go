package repository

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"slices"

	"github.com/revkv/kv/internal/base/atonce"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

const (
	// tailLen is the length of the first read of a point, which covers a small point completely.
	tailLen = 4096
	// readBatch is the number of points whose tails are read concurrently (BenchmarkRestore).
	readBatch = 256
)

// A pointFile is a point whose trailer has been read.
type pointFile struct {
	*trailer
	path string
	size int64
	data []byte // the bytes before the trailer, if the first read has covered them
}

// A tail is the end of a file.
type tail struct {
	path  string
	size  int64 // of the file
	bytes []byte
	err   error
}

// openPoint opens a file that a listing or a trailer has named, so that its absence is corruption.
func openPoint(fsys vfs.FS, path string) (vfs.File, error) {
	f, err := fsys.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, corrupt(path, 0, "expected a point, found no file")
	}
	return f, err
}

func readFull(f io.ReaderAt, path string, p []byte, at int64) error {
	n, err := f.ReadAt(p, at)
	if n < len(p) {
		return format.ReadError(path, at+int64(n), err)
	}
	return nil
}

// checksum returns the checksum of a range of a file, in constant memory.
func checksum(f io.ReaderAt, path string, at, size int64) (uint32, error) {
	buf := make([]byte, min(size, copyChunk))
	var sum uint32
	for end := at + size; at < end; at += int64(len(buf)) {
		buf = buf[:min(int64(len(buf)), end-at)]
		if err := readFull(f, path, buf, at); err != nil {
			return 0, err
		}
		sum = crc32.Update(sum, castagnoli, buf)
	}
	return sum, nil
}

func (c chain) readTail(e entry) (t tail) {
	t.path = c.path(e)
	f, err := openPoint(c.fsys, t.path)
	if err != nil {
		t.err = err
		return t
	}
	defer f.Close() // it was only read
	t.size, t.err = f.Size()
	if t.err != nil {
		return t
	}
	t.bytes = make([]byte, min(t.size, tailLen))
	t.err = readFull(f, t.path, t.bytes, t.size-int64(len(t.bytes)))
	return t
}

// read reads the trailer of a point.
func (c chain) read(e entry) (*pointFile, error) { return c.parse(e, c.readTail(e)) }

func (c chain) parse(e entry, t tail) (*pointFile, error) {
	if t.err != nil {
		return nil, t.err
	}
	text, err := c.trailerText(t)
	if err != nil {
		return nil, err
	}
	start := t.size - int64(len(text)+footerLen)
	decoded, err := decodeTrailer(t.path, text)
	switch {
	case err == errMalformed:
		return nil, corrupt(t.path, start, "%v", err)
	case err != nil:
		return nil, err
	case decoded.id != e.id, (len(decoded.stale) > 0) != e.partial:
		return nil, corrupt(t.path, start, "expected the trailer of this point, found that of another one")
	case decoded.dataSize() != start:
		return nil, corrupt(t.path, 0, "expected %d bytes before the trailer, found %d", decoded.dataSize(), start)
	}
	p := &pointFile{trailer: decoded, path: t.path, size: t.size}
	if t.size == int64(len(t.bytes)) {
		p.data = t.bytes[:start]
	}
	return p, nil
}

// trailerText checks the footer of a point, and returns the trailer before it.
func (c chain) trailerText(t tail) ([]byte, error) {
	if len(t.bytes) < footerLen || !bytes.HasSuffix(t.bytes, []byte(magic)) {
		return nil, corrupt(t.path, t.size, "expected the end of a point, found other bytes")
	}
	footerAt := len(t.bytes) - footerLen
	footer := t.bytes[footerAt:]
	length := int64(binary.LittleEndian.Uint32(footer))
	fileVersion := binary.LittleEndian.Uint32(footer[4:])
	sum := binary.LittleEndian.Uint32(footer[footerSummed:])
	start := t.size - int64(footerLen) - length
	if start < 0 || length > maxTrailerLen {
		return nil, corrupt(t.path, t.size-int64(footerLen), "expected the length of a trailer, found %d", length)
	}
	var summed []byte
	if length <= int64(footerAt) {
		summed = t.bytes[footerAt-int(length) : footerAt+footerSummed]
	} else {
		var err error
		summed, err = c.readSummed(t.path, start, length+footerSummed, sum)
		if err != nil {
			return nil, err
		}
	}
	switch {
	case crc32.Checksum(summed, castagnoli) != sum, fileVersion == 0:
		return nil, badTrailerSum(t.path, start)
	case fileVersion == crypt.PointVersion:
		return nil, format.NeedsKey(t.path)
	case fileVersion > version:
		return nil, &store.VersionError{File: t.path, Version: uint64(fileVersion), Newest: version}
	}
	return summed[:length], nil
}

// readSummed reads a range of a file. It compares the checksum first, so that a corrupt length
// allocates nothing.
func (c chain) readSummed(path string, at, size int64, want uint32) ([]byte, error) {
	f, err := openPoint(c.fsys, path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // it was only read
	sum, err := checksum(f, path, at, size)
	if err != nil {
		return nil, err
	}
	if sum != want {
		return nil, badTrailerSum(path, at)
	}
	text := make([]byte, size)
	return text, readFull(f, path, text, at)
}

func badTrailerSum(path string, at int64) error {
	return corrupt(path, at, "the checksum of the trailer does not match")
}

// each reads points in order, and passes each one or its error to visit, until that fails.
func (c chain) each(ctx context.Context, points []entry, visit func(entry, *pointFile, error) error) error {
	tails := make([]tail, min(len(points), readBatch))
	for batch := range slices.Chunk(points, readBatch) {
		if err := ctx.Err(); err != nil {
			return err
		}
		atonce.Do(len(batch), func(i int) { tails[i] = c.readTail(batch[i]) })
		for i, e := range batch {
			p, err := c.parse(e, tails[i])
			if err := visit(e, p, err); err != nil {
				return err
			}
		}
	}
	return nil
}

// lineage returns the last of some points with its ancestors. That is all of them, unless a number
// repeats: a repository that was recovered from a lagging copy and then copied back has forks.
func (c chain) lineage(points []entry) []entry {
	var ancestors []entry
	for end := len(points); end > 0; {
		start := end - 1
		for start > 0 && points[start-1].number == points[start].number {
			start--
		}
		siblings := points[start:end]
		chosen := siblings[len(siblings)-1]
		if len(siblings) > 1 && len(ancestors) > 0 {
			chosen = c.parentAmong(siblings, ancestors[len(ancestors)-1])
		}
		ancestors = append(ancestors, chosen)
		end = start
	}
	slices.Reverse(ancestors)
	return ancestors
}

// parentAmong returns the parent of a point. If it finds none, it returns any candidate, and
// applying the child reports the error.
func (c chain) parentAmong(candidates []entry, child entry) entry {
	p, err := c.read(child)
	if err != nil {
		return candidates[0]
	}
	i := slices.IndexFunc(candidates, func(e entry) bool { return e.nanos == p.parentNanos })
	return candidates[max(i, 0)]
}

// replay applies the last of some points and its ancestors to an empty state. After an error, the
// state is about that of the last intact point. check can reject a point.
func (s *state) replay(ctx context.Context, points []entry, check func(*pointFile) error) error {
	return s.chain.each(ctx, s.chain.lineage(points), func(_ entry, p *pointFile, err error) error {
		if err != nil {
			return err
		}
		if err := check(p); err != nil {
			return err
		}
		return s.apply(p)
	})
}
