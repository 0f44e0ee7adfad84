package wal

import (
	"errors"
	"io/fs"

	"github.com/revkv/kv/store/filestore/internal/bucketdir"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// maxAttachment is the maximum size of an attachment in bytes.
const maxAttachment = 1 << 30

// Attachment implements store.Attacher.
func (l *Log) Attachment(name string) ([]byte, error) {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	data, err := fsutil.ReadFile(l.env.FS, bucketdir.AttachmentPath(l.dir, name), maxAttachment)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return data, err
}

// Attach implements store.Attacher. An attachment is a file of its own, so an error does not stop
// the log.
func (l *Log) Attach(name string, data []byte) error {
	l.manifestMu.Lock()
	defer l.manifestMu.Unlock()
	if err := l.checkWritable(); err != nil {
		return err
	}
	if err := l.checkOwned(); err != nil {
		return err
	}
	path := bucketdir.AttachmentPath(l.dir, name)
	before := l.sizeOfOther(path)
	var err error
	if len(data) > 0 {
		err = fsutil.ReplaceFile(l.env.FS, path, path+fsutil.TempSuffix, data, nil)
	} else {
		err = l.env.FS.Remove(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	if err != nil {
		return err
	}
	if l.usage.measured {
		l.usage.others.Add(int64(len(data)) - before)
	} else {
		l.measureOthers()
	}
	return vfs.SyncDir(l.env.FS, l.dir)
}
