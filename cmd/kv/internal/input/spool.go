package input

import (
	"io"

	"github.com/revkv/kv/internal/disk/crypt"
)

// A spool lets a pipe be read several times. It copies only as much to a file as has been read, so
// that invalid input is rejected before it fills the disk.
type spool struct {
	source io.Reader
	file   *crypt.Spool
	size   int64
	err    error // why the source has ended; io.EOF if the file is complete
}

// ReadAt implements io.ReaderAt, but not for concurrent calls.
func (s *spool) ReadAt(p []byte, offset int64) (int, error) {
	if missing := offset + int64(len(p)) - s.size; missing > 0 && s.err == nil {
		const chunkSize = 64 << 10
		var copied int64
		copied, s.err = io.CopyN(s.file, s.source, max(missing, chunkSize))
		s.size += copied
	}
	n, err := s.file.ReadAt(p, offset)
	if err == io.EOF {
		return n, s.err
	}
	return n, err
}
