package crypt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Repository returns the file system of a backup repository, whose path is resolved. It changes
// nothing. If the repository has restore points, it fails if they are encrypted and there are no
// keys, or the reverse.
func Repository(fsys vfs.FS, root string, keys Keys, hasPoints bool) (vfs.FS, error) {
	if keys == nil {
		names, err := KeyFiles(fsys, root)
		if len(names) > 0 {
			return nil, format.NeedsKey(root)
		}
		return fsys, err
	}
	r := repositoryFS{newRing(fsys, root, keys, ofRepository)}
	files, err := r.load()
	if err != nil {
		return nil, err
	}
	if len(files) == 0 && hasPoints {
		return nil, fmt.Errorf("%w: %s has no files *.key; if they are lost, take them from a copy of this repository; "+
			"if it is not encrypted, read it without a key, and save encrypted backups in a new repository",
			store.ErrEncryptionKey, root)
	}
	return r, nil
}

// A repositoryFS encrypts and authenticates every file of a repository.
type repositoryFS struct{ *ring }

// PointVersion is the format version in the footer of an encrypted restore point.
const PointVersion = 3

// footer ends each file in plaintext. It imitates the footer of an empty restore point of
// PointVersion. A release without encryption then sees a newer format, so it neither reports
// corruption nor adds plaintext to the repository.
var footer = append(appendChecksum(binary.LittleEndian.AppendUint32(make([]byte, 4), PointVersion)), "revkvpnt"...)

// OpenWrite implements vfs.FS.
func (r repositoryFS) OpenWrite(string) (vfs.File, error) { return nil, errRewrite }

// Create implements vfs.FS.
func (r repositoryFS) Create(name string) (vfs.File, error) {
	label, data, err := r.newLabel()
	if err != nil {
		return nil, err
	}
	header := append([]byte(magic), label...)
	f, err := r.create(name, header)
	if err != nil {
		return nil, err
	}
	aead := data.gcm(slices.Concat(header, footer), forPoint)
	return &newPoint{f, sealer{aead: aead, w: io.NewOffsetWriter(f, headerLen)}}, nil
}

// Open implements vfs.FS.
func (r repositoryFS) Open(name string) (vfs.File, error) {
	f, err := r.FS.Open(name)
	if err != nil {
		return nil, err
	}
	chunks, err := r.chunksOf(f, name)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return point{f, chunks}, nil
}

// chunksOf reads the header and the footer of a file. They are the salt of its key, so any change
// of them makes the chunks corrupt.
func (r repositoryFS) chunksOf(f vfs.File, name string) (*chunkFile, error) {
	size, err := f.Size()
	if err != nil {
		return nil, err
	}
	end := max(size-int64(len(footer)), headerLen)
	salt := make([]byte, int(headerLen)+len(footer))
	if _, err := f.ReadAt(salt[:headerLen], 0); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	if _, err := f.ReadAt(salt[headerLen:], end); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	label := salt[labelAt:headerLen]
	if !hasChecksum(label) {
		label = nil
	}
	data, err := r.keyOf(name, label)
	if err != nil {
		return nil, err
	}
	return newChunkFile(data.gcm(salt, forPoint), name, f, headerLen, end), nil
}

// A newPoint is a restore point that is being written sequentially. Each Sync leaves a complete
// file.
type newPoint struct {
	vfs.File
	chunks sealer
}

func (p *newPoint) WriteAt(data []byte, off int64) (int, error) {
	if off != p.chunks.number*chunkLen+int64(len(p.chunks.plain)) {
		return 0, errRewrite
	}
	return p.chunks.Write(data)
}

// Sync writes the latest chunk as the last one. Further writes replace it, with a new nonce.
func (p *newPoint) Sync() error {
	last, err := p.chunks.last()
	if err != nil {
		return err
	}
	if _, err := p.File.WriteAt(append(last, footer...), headerLen+p.chunks.number*sealedLen); err != nil {
		return err
	}
	return p.File.Sync()
}

// A point is a file that is open for reading.
type point struct {
	vfs.File
	chunks *chunkFile
}

func (p point) ReadAt(data []byte, off int64) (int, error) { return p.chunks.ReadAt(data, off) }
func (p point) Size() (int64, error)                       { return p.chunks.Size() }
