package progress

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"path/filepath"

	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A Moment has the positions of all buckets at one instant.
type Moment []byte

// Len returns a number that exceeds those of the buckets with a position.
func (m Moment) Len() uint64 { return uint64(len(m) / slotSize) }

// Of returns the position of a bucket, or 0.
func (m Moment) Of(bucket uint64) Position {
	if bucket >= m.Len() {
		return 0
	}
	return Position(binary.LittleEndian.Uint64(m[bucket*slotSize:]))
}

// ReadMoment reads all positions of a directory until two passes agree. Positions do not recur, so each had its
// value between those passes. A pass copies a few pages, and the writer does not wait for it.
func ReadMoment(ctx context.Context, fsys vfs.FS, dir string) (Moment, error) {
	f, err := fsys.Open(filepath.Join(dir, FileName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer fsutil.CloseQuietly(f)
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	size = min(size+initialSize, maxSize) // new buckets extend the file
	first, second := make(Moment, size), make(Moment, size)
	for ctx.Err() == nil {
		_, firstErr := f.ReadAt(first, 0)
		_, secondErr := f.ReadAt(second, 0)
		for _, err := range []error{firstErr, secondErr} {
			if err != nil && !errors.Is(err, io.EOF) {
				return nil, err
			}
		}
		if bytes.Equal(first, second) {
			return first, nil
		}
	}
	return nil, ctx.Err()
}
