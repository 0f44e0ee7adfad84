package filestore

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/revkv/kv/store/filestore/vfs"
)

// An attachment is a file in the directory of a bucket that is no part of the bucket:
// NAME.attached. Readers can ignore it.
const (
	attachmentSuffix = ".attached"
	maxAttachment    = 1 << 30
)

func isAttachment(name string) bool {
	return strings.HasSuffix(strings.TrimSuffix(name, tempSuffix), attachmentSuffix)
}

func (l *log) attachment(name string) string { return filepath.Join(l.dir, name+attachmentSuffix) }

// Attachment implements store.Attacher.
func (l *log) Attachment(name string) ([]byte, error) {
	l.changing.Lock()
	defer l.changing.Unlock()
	data, err := readFile(l.fsys, l.attachment(name), maxAttachment)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Attach implements store.Attacher. An error concerns the attachment alone, so later writes to the
// bucket succeed.
func (l *log) Attach(name string, data []byte) (err error) {
	l.changing.Lock()
	defer l.changing.Unlock()
	if err = l.writable(); err == nil {
		err = l.owned()
	}
	if err != nil {
		return err
	}
	if file := l.attachment(name); len(data) > 0 {
		err = replaceFile(l.fsys, file, file+tempSuffix, data, nil)
	} else if err = l.fsys.Remove(file); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return vfs.SyncDir(l.fsys, l.dir)
}
