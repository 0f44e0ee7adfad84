package bench

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
)

// frameSize is what revkv appends to its log for a Put besides key and value.
const frameSize = 42

// appendEngine is the speed of the disk: each put is one write of as many bytes as revkv appends, and one fsync
// if writes are synced. It has no index, so it cannot read.
type appendEngine struct {
	sync syncPolicy

	mu   sync.Mutex // guards file and buf
	file *os.File
	buf  []byte
}

func openAppend(o options) (engine, error) {
	f, err := os.Create(filepath.Join(o.dir, "append.log"))
	return &appendEngine{sync: o.sync, file: f}, err
}

func (a *appendEngine) put(key string, value []byte) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.buf = append(a.buf[:0], make([]byte, frameSize)...)
	a.buf = append(a.buf, key...)
	a.buf = append(a.buf, value...)
	if _, err := a.file.Write(a.buf); err != nil {
		return err
	}
	switch a.sync {
	case syncAlways:
		return a.file.Sync()
	case syncSimulated:
		return simulateFsync()
	}
	return nil
}

func (a *appendEngine) get(string) ([]byte, error) { return nil, errors.ErrUnsupported }
func (a *appendEngine) close() error               { return a.file.Close() }
