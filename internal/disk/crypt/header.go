package crypt

import (
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"io"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A file begins with the magic and a label: a random salt, the ID of the data key, and a checksum.
// The whole label is the salt of the file's key.
const (
	saltLen   = 32
	labelLen  = saltLen + idLen + checksumLen
	labelAt   = int64(len(magic))
	headerLen = labelAt + labelLen
)

// newLabel returns the label of a new file, and the data key that it names.
func (r *ring) newLabel() (label []byte, data Key, err error) {
	if err := r.ownIfPending(); err != nil {
		return nil, nil, err
	}
	if data = r.currentKey(); data == nil {
		return nil, nil, lostKeyError(r.root)
	}
	label = must(hex.AppendDecode(randomBytes(saltLen), []byte(data.id())))
	return appendChecksum(label), data, nil
}

// currentKey returns the data key for new files, or nil if there is none yet.
func (r *ring) currentKey() Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.current != nil || r.isPending {
		return r.current
	}
	if b, found := r.present(); found { // readers create files too, such as one with the repository's path
		return b.data[0]
	}
	return nil
}

// isCurrent reports whether a writer encrypts new files with a data key.
func (r *ring) isCurrent(data Key) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current != nil && subtle.ConstantTimeCompare(r.current(), data()) == 1
}

// readLabel returns the label at an offset, or nil if it is corrupt or cut off.
func readLabel(f vfs.File, at int64) ([]byte, error) {
	label := make([]byte, labelLen)
	n, err := f.ReadAt(label, at)
	if n < labelLen && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if n < labelLen || !hasChecksum(label) {
		return nil, nil
	}
	return label, nil
}

// keyOf returns the data key that the label of a file names. For a nil label that is a random key:
// the caller then reads noise, and treats the file like any other with wrong contents.
func (r *ring) keyOf(name string, label []byte) (Key, error) {
	if label == nil {
		return randomKey(), nil
	}
	return r.find(hex.EncodeToString(label[saltLen:][:idLen]), name)
}

// create creates a file that begins with header.
func (r *ring) create(name string, header []byte) (vfs.File, error) {
	f, err := r.FS.Create(name)
	if err != nil {
		return nil, err
	}
	if _, err := f.WriteAt(header, 0); err != nil {
		_ = f.Close()         // the write has the cause
		_ = r.FS.Remove(name) // like any incomplete file, it is garbage
		return nil, err
	}
	return f, nil
}

// hasMagic reports whether a file begins with the magic.
func hasMagic(f vfs.File) (bool, error) {
	line, err := readLine(f)
	return line == magic, err
}

// readLine returns as many of the first bytes of a file as the magic has.
func readLine(f vfs.File) (string, error) {
	var line [len(magic)]byte
	if n, err := f.ReadAt(line[:], 0); n < len(line) && !errors.Is(err, io.EOF) {
		return "", err
	}
	return string(line[:]), nil
}
