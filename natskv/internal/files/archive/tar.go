package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"path"
)

// The older format is a tar archive with files of the server:
//
//	meta.inf        the configuration of the stream in JSON
//	meta.sum        its checksum
//	msgs/7.blk      blocks in ascending order
//	msgs/7.idx      up to 2.9, before each block: which of its messages are live
//	msgs/index.db   from 2.10: the same for all blocks
//	obs/...         consumers
const (
	metaName    = "meta.inf"
	metaSumName = "meta.sum"
	indexName   = "msgs/index.db"
	errorsName  = "errors.txt" // why the backup is incomplete
	maxMeta     = 16 << 20
)

// A tarWalk is one pass over a tar archive.
type tarWalk struct {
	*Reader
	pass      *pass
	in        *input
	files     *tar.Reader
	hasMeta   bool
	lastBlock int
	buf       []byte // is reused for each record
}

func (r *Reader) walkTar(p *pass) error {
	in, err := r.rewind()
	if err != nil {
		return err
	}
	w := &tarWalk{Reader: r, pass: p, in: in, files: tar.NewReader(in)}
	for {
		h, err := w.files.Next()
		switch {
		case err == io.EOF && w.hasMeta:
			return nil
		case err == io.EOF, errors.Is(err, tar.ErrHeader):
			return in.corrupt("expected the files of a stream, found other bytes")
		case err != nil:
			return in.readError(err)
		}
		if err := w.visit(path.Clean(h.Name), h.Size); err != nil {
			return err
		}
	}
}

// visit reads the current file of the archive.
func (w *tarWalk) visit(name string, size int64) error {
	number, isBlock := blockNumber(name, ".blk")
	switch {
	case name == metaName:
		return w.readMeta(size)
	case name == errorsName:
		content, err := w.readFile(name, size, maxMeta)
		if err != nil {
			return err
		}
		return fmt.Errorf("%s is incomplete, because the server could not read its files: %s", w.in.name, content)
	case path.Ext(name) == ".key":
		return fmt.Errorf("%s: %s: %w", w.in.name, name, ErrEncrypted)
	case !w.hasMeta:
		return w.in.corrupt("expected %s, found %.40q", metaName, name)
	case isBlock && w.pass.wantsBlock(number):
		return w.readBlock(name, number, size)
	case isIndex(name) && w.pass.onIndex != nil:
		content, err := w.readFile(name, size, w.pass.indexLimit())
		if err != nil {
			return err
		}
		w.pass.onIndex(name, content)
	}
	return nil
}

func (w *tarWalk) readFile(name string, size, limit int64) ([]byte, error) {
	if size > limit {
		return nil, w.in.corrupt("%s has %d bytes, the limit is %d", name, size, limit)
	}
	return w.in.read(nil, w.files, int(size))
}

func (w *tarWalk) readMeta(size int64) error {
	content, err := w.readFile(metaName, size, maxMeta)
	if err != nil {
		return err
	}
	w.config, w.hasMeta = parseMeta(content)
	if !w.hasMeta {
		return w.in.corrupt("expected the configuration of a stream in %s", metaName)
	}
	return nil
}

func (w *tarWalk) readBlock(name string, number int, size int64) error {
	if number <= w.lastBlock {
		return w.in.corrupt("expected a block after %d, found %s", w.lastBlock, name)
	}
	w.lastBlock = number
	b := newBlock(w.in.name+"/"+name, w.config.Name, number, size, w.readNext)
	b.inBackup = true
	return w.pass.readBlock(b)
}

// readNext reads from the current file.
func (w *tarWalk) readNext(n int) (_ []byte, err error) {
	w.buf, err = w.in.read(w.buf, w.files, n)
	return w.buf, err
}
