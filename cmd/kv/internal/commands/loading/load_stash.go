package loading

import (
	"bytes"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/internal/disk/crypt"
)

// maxStashMemory is how many bytes of values a stash holds in memory.
const maxStashMemory = 1 << 20

// A stash holds a value for each of some keys: the first ones in memory, and the others in a
// temporary file, as far as that can be written.
type stash struct {
	newFile  func() (*crypt.Spool, error)
	values   map[string]stashed
	inMemory int
	file     *crypt.Spool // nil until it is needed
	spillErr error        // why the file takes no more values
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
	offset := s.file.Size()
	if _, err := s.file.Write(value); err != nil {
		return err
	}
	s.values[key] = stashed{offset: offset, size: len(value)}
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
