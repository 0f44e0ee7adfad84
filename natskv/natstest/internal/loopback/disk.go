package loopback

import (
	"errors"
	"io/fs"
	"path/filepath"
)

// FillDisk makes the disk of the running server look full until it is started again: no file can
// grow beyond the size of its largest block of messages, plus room. It is unsupported for an
// external nats-server program, and on systems other than Linux.
func (n *Node) FillDisk(room int64) error {
	if n.program != "" {
		return errors.ErrUnsupported
	}
	var largest int64
	err := filepath.WalkDir(n.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(path) != ".blk" {
			return nil // the server removes files concurrently
		}
		if info, err := entry.Info(); err == nil {
			largest = max(largest, info.Size())
		}
		return nil
	})
	if err != nil {
		return err
	}
	return limitFileSize(n.pid, uint64(largest+room))
}
