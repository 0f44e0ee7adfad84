package loading

import (
	"bytes"
	"os"

	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// maxStashMemory is how many bytes of values a stash holds in memory.
const maxStashMemory = 1 << 20

// A stash holds a value for each of some keys: the first ones in memory, and the others in a
// temporary file, as far as that can be written.
type stash struct {
	newFile  func() (*os.File, error)
	values   map[string]stashed
	inMemory int
	file     *os.File // nil until it is needed
	fileSize int64
	spillErr error // why the file takes no more values
}

type stashed struct {
	value  []byte // nil if it is in the file
	offset int64
	size   int
}

func newStash(env *cli.Env) *stash {
	return &stash{newFile: env.TemporaryFile, values: map[string]stashed{}}
}

// put stores a copy of a value that is not empty.
func (s *stash) put(key string, value []byte) {
	if s.inMemory+len(value) > maxStashMemory && s.spillErr == nil {
		s.spillErr = s.spill(key, value)
		if s.spillErr == nil {
			return
		}
	}
	s.inMemory += len(value)
	s.values[key] = stashed{value: bytes.Clone(value)}
}

// spill stores a value in the file.
func (s *stash) spill(key string, value []byte) error {
	if s.file == nil {
		file, err := s.newFile()
		if err != nil {
			return err
		}
		s.file = file
	}
	if _, err := s.file.WriteAt(value, s.fileSize); err != nil {
		return err
	}
	s.values[key] = stashed{offset: s.fileSize, size: len(value)}
	s.fileSize += int64(len(value))
	return nil
}

// get returns the value of a key, or nil.
func (s *stash) get(key string) ([]byte, error) {
	at, found := s.values[key]
	if !found || at.value != nil {
		return at.value, nil
	}
	value := make([]byte, at.size)
	_, err := s.file.ReadAt(value, at.offset)
	return value, err
}
