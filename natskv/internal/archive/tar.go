package archive

import (
	"archive/tar"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"path"
	"strconv"
	"strings"
)

// The older format is a tar archive with files of the server:
//
//	meta.inf        the configuration of the stream in JSON
//	msgs/7.blk      blocks in ascending order
//	msgs/7.idx      up to 2.9, before each block: which of its messages are left
//	msgs/index.db   from 2.10: the same for all blocks
//	obs/...         consumers
const (
	metaName   = "meta.inf"
	indexName  = "msgs/index.db"
	errorsName = "errors.txt" // why the backup is incomplete
	maxMeta    = 16 << 20
	minIndex   = 64 << 20 // an index is longer only if the blocks before it are
)

// walk calls f with each record of a tar archive, and index with each index.
func (r *Reader) walk(in *input, index func(name string, text []byte), f func(*record) error) error {
	files := tar.NewReader(in)
	r.stream.Name = ""
	for blocks, maxIndex := 0, int64(minIndex); ; {
		h, err := files.Next()
		switch {
		case err == io.EOF && r.stream.Name != "":
			return nil
		case err == io.EOF, errors.Is(err, tar.ErrHeader):
			return in.corrupt("expected the files of a stream, found other bytes")
		case err != nil:
			return in.failed(err)
		}
		name := path.Clean(h.Name)
		whole := func(limit int64) ([]byte, error) {
			if h.Size > limit {
				return nil, in.corrupt("%s has %d bytes, the limit is %d", name, h.Size, limit)
			}
			return in.read(files, int(h.Size))
		}
		number, isBlock := blockNumber(name, ".blk")
		_, isIndex := blockNumber(name, ".idx")
		var text []byte
		switch {
		case name == metaName:
			if text, err = whole(maxMeta); err == nil && (json.Unmarshal(text, &r.stream) != nil || r.stream.Name == "") {
				err = in.corrupt("expected the configuration of a stream in %s", name)
			}
		case name == errorsName:
			if text, err = whole(maxMeta); err == nil {
				err = fmt.Errorf("%s is incomplete, because the server could not read its files: %s", in.name, text)
			}
		case path.Ext(name) == ".key":
			err = fmt.Errorf("%s: %s: %w", in.name, name, ErrEncrypted)
		case r.stream.Name == "":
			err = in.corrupt("expected %s, found %.40q", metaName, name)
		case isBlock && number <= blocks:
			err = in.corrupt("expected a block after %d, found %s", blocks, name)
		case isBlock:
			blocks, maxIndex = number, min(maxIndex+h.Size, math.MaxInt)
			r.block = &block{in: in, file: files, name: name, number: number, size: h.Size, hash: hashFor(fmt.Sprint(r.stream.Name, "-", number))}
			err = r.block.each(f)
		case name == indexName || isIndex:
			if text, err = whole(maxIndex); err == nil {
				index(name, text)
			}
		}
		if err != nil {
			return err
		}
	}
}

// blockNumber returns the number in the name of a file that belongs to a block.
func blockNumber(name, extension string) (number int, ok bool) {
	digits, isBlock := strings.CutSuffix(name, extension)
	digits, isMessages := strings.CutPrefix(digits, "msgs/")
	number, err := strconv.Atoi(digits)
	return number, isBlock && isMessages && err == nil && number > 0
}

func (r *Reader) readTar(in *input, f func(*Message) error) error {
	return r.walk(in, func(string, []byte) {}, func(rec *record) error {
		if rec.erased || rec.tombstone || !r.left(rec.block, rec.Sequence) {
			return nil
		}
		return f(&rec.Message)
	})
}
