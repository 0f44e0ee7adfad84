package archive

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/klauspost/compress/s2"

	"github.com/revkv/kv/store"
)

// The directory of a stream in the store of a server has the files that tar.go lists. Unlike those
// of a backup, its blocks can be compressed, the last one can be torn, and a server can be changing
// them.
const (
	metaKeyName = "meta.key" // exists if the stream is encrypted
	// stagedMetaName holds a new configuration until it replaces metaName, since nats-server 2.15.4.
	stagedMetaName = metaName + ".new"
	messagesDir    = "msgs"
	// purgedDir holds the only block that a purge of the whole stream leaves, until it replaces
	// messagesDir.
	purgedDir = "__new_msgs__"

	// A compressed block has this prefix, its original size as a uvarint, its records in S2 without
	// the last checksum, and that checksum.
	compressedMagic = "cmp\x01"

	// maxBlock limits a block, which is read whole. A server starts a new one at 8 MiB.
	maxBlock = 4 * maxRecord
)

// ErrChanged means that the files of a stream have changed while they were read.
var ErrChanged = errors.New("a server is writing to the stream: read it through that server, or stop the server first")

// IsStream reports whether dir is the directory of a stream, intact or not.
func IsStream(dir string) bool {
	return exists(filepath.Join(dir, metaName)) || exists(filepath.Join(dir, messagesDir))
}

// CanList reports whether the blocks of the stream in dir can be listed.
func CanList(dir string) bool {
	_, err := listFiles(dir)
	return err == nil
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// ReadMeta returns the configuration of the stream in a directory, in JSON.
func ReadMeta(dir string) ([]byte, error) {
	if exists(filepath.Join(dir, metaKeyName)) {
		return nil, fmt.Errorf("%s: %w", dir, ErrEncrypted)
	}
	if staged, isCommitted := readStagedMeta(dir); isCommitted {
		return staged, nil
	}
	path := MetaPath(dir)
	meta, err := readFile(path, maxMeta, nil)
	if err != nil {
		return nil, err
	}
	config, ok := parseMeta(meta)
	if !ok {
		return nil, &store.CorruptError{File: path, Reason: "expected the configuration of a stream"}
	}
	sum, err := readFile(filepath.Join(dir, metaSumName), maxMeta, nil)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return meta, nil
	case err != nil:
		return nil, err
	case string(sum) != hex.EncodeToString(checksumOf(config.Name, meta)):
		return nil, &store.CorruptError{File: path, Reason: "its checksum does not match"}
	}
	return meta, nil
}

// ReadUncheckedMeta is like [ReadMeta], but also returns a corrupt configuration.
func ReadUncheckedMeta(dir string) ([]byte, error) {
	if staged, isCommitted := readStagedMeta(dir); isCommitted {
		return staged, nil
	}
	return readFile(MetaPath(dir), maxMeta, nil)
}

// readStagedMeta returns the configuration of an interrupted update. A server commits it by writing
// its checksum, and otherwise discards it at the next start.
func readStagedMeta(dir string) (meta []byte, isCommitted bool) {
	meta, err := readFile(filepath.Join(dir, stagedMetaName), maxMeta, nil)
	if err != nil {
		return nil, false
	}
	sum, err := readFile(filepath.Join(dir, metaSumName), maxMeta, nil)
	config, ok := parseMeta(meta)
	return meta, err == nil && ok && string(sum) == hex.EncodeToString(checksumOf(config.Name, meta))
}

// readFile reads a regular file of a limited size. It can reuse buf.
func readFile(path string, limit int64, buf []byte) ([]byte, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, &store.CorruptError{File: path, Reason: "expected a regular file"}
	case info.Size() > limit:
		return nil, &store.CorruptError{File: path, Reason: fmt.Sprintf("it has %d bytes, the limit is %d", info.Size(), limit)}
	}
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	buf = slices.Grow(buf[:0], int(info.Size()))[:info.Size()]
	if _, err := io.ReadFull(file, buf); err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return buf, nil
}

// OpenDir is [Open] for the directory of a stream, given the result of [ReadMeta]. It writes nothing,
// and keeps no file open.
func OpenDir(ctx context.Context, dir string, meta []byte, opts Options) (*Reader, error) {
	files, err := listFiles(dir)
	if err != nil {
		return nil, err
	}
	r := &Reader{ctx: ctx, name: dir, options: opts}
	r.config, _ = parseMeta(meta) // ReadMeta has checked it
	r.dir = &directory{reader: r, files: files}
	for _, f := range files {
		r.size += f.size
	}
	return r, r.findLiveMessages()
}

// A directory reads the files of a stream.
type directory struct {
	reader *Reader
	files  []file
	torn   int // the length of the torn tail

	stored, decompressed []byte // are reused for each block
}

// A file is a block or an index.
type file struct {
	name          string // as in a tar archive
	path          string
	block         int // 0 for an index
	size, changed int64
}

// listFiles returns the blocks of a stream in ascending order, and then its indexes.
func listFiles(dir string) ([]file, error) {
	parent := filepath.Join(dir, messagesDir)
	if blocks, _ := fs.Glob(os.DirFS(dir), purgedDir+"/[0-9]*.blk"); len(blocks) > 0 { // the pattern is valid
		parent = filepath.Join(dir, purgedDir)
	}
	entries, err := os.ReadDir(parent)
	if err != nil {
		return nil, err
	}
	var blocks, indexes []file
	for _, e := range entries {
		f := file{name: messagesDir + "/" + e.Name(), path: filepath.Join(parent, e.Name())}
		number, isBlock := blockNumber(f.name, ".blk")
		if !isBlock && !isIndex(f.name) {
			continue
		}
		info, err := os.Stat(f.path)
		if errors.Is(err, fs.ErrNotExist) && e.Type().IsRegular() {
			return nil, fmt.Errorf("%s: %w", dir, ErrChanged)
		}
		if err != nil {
			return nil, err
		}
		f.size = info.Size()
		f.changed = info.ModTime().UnixNano()
		if isBlock {
			f.block = number
			blocks = append(blocks, f)
		} else {
			indexes = append(indexes, f)
		}
	}
	slices.SortFunc(blocks, func(a, b file) int { return cmp.Compare(a.block, b.block) })
	return append(blocks, indexes...), nil
}

// emptyInnerBlocks returns the numbers of the empty blocks that others follow. A server removes such
// a block, so it is a sign of a lost write.
func (d *directory) emptyInnerBlocks() (numbers []int) {
	for i, f := range d.files {
		if f.block > 0 && f.size == 0 && i+1 < len(d.files) && d.files[i+1].block > 0 {
			numbers = append(numbers, f.block)
		}
	}
	return numbers
}

// walk makes one pass. All passes must see the same files, or a key that is overwritten between them
// would be in none.
func (d *directory) walk(p *pass) error {
	err := d.readFiles(p)
	now, listErr := listFiles(d.reader.name)
	if listErr != nil || !slices.Equal(now, d.files) { // it also explains any other error
		return fmt.Errorf("%s: %w", d.reader.name, ErrChanged)
	}
	return err
}

func (d *directory) readFiles(p *pass) error {
	for i, f := range d.files {
		if err := d.reader.advance(f.size); err != nil {
			return err
		}
		var err error
		switch {
		case f.block > 0 && p.wantsBlock(f.block):
			err = d.readBlock(p, f, d.files[i+1:])
		case f.block == 0 && p.onIndex != nil:
			err = d.readIndex(p, f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (d *directory) readIndex(p *pass, f file) error {
	content, err := readFile(f.path, p.indexLimit(), nil)
	if d.reader.options.Salvage && IsUnreadable(err) { // like any corrupt index
		return nil
	}
	if err != nil {
		return err
	}
	p.onIndex(f.name, content)
	return nil
}

// readBlock reads a block, given the files after it.
func (d *directory) readBlock(p *pass, f file, later []file) (err error) {
	if d.reader.options.Salvage {
		return d.salvageBlock(p, f)
	}
	d.stored, err = readFile(f.path, maxBlock, d.stored)
	if err != nil {
		return err
	}
	content := d.stored
	if bytes.HasPrefix(content, []byte(compressedMagic)) {
		d.decompressed, err = decompress(content, d.decompressed)
		if err != nil {
			return &store.CorruptError{File: f.path, Reason: "expected a compressed block: " + err.Error()}
		}
		content = d.decompressed
	}
	b := blockOf(f.path, d.reader.config.Name, f.block, content)
	err = p.readBlock(b)
	isLast := !slices.ContainsFunc(later, func(f file) bool { return f.block > 0 && f.size > 0 })
	if b.failed && isLast && !mayBeCompressed(d.stored) && isTorn(b, content[b.at:]) {
		d.torn = len(content[b.at:])
		return nil
	}
	return err
}

// mayBeCompressed reports whether a block is compressed, even if its prefix is corrupt. That prefix
// would look like the length of a record that is cut off.
func mayBeCompressed(content []byte) bool {
	front := content[:min(len(content), recordHeaderSize)]
	return bytes.HasPrefix(front, []byte(compressedMagic)) || bytes.Contains(front, []byte(s2Magic))
}

// decompress returns the records of a compressed block. It can reuse buf. Like a server, it ignores
// the original size.
func decompress(content, buf []byte) ([]byte, error) {
	rest := content[len(compressedMagic):]
	_, start := binary.Uvarint(rest)
	end := len(rest) - checksumSize
	if start <= 0 || start > end {
		return nil, errors.New("its header is invalid")
	}
	records := bytes.NewBuffer(buf[:0])
	if _, err := records.ReadFrom(io.LimitReader(s2.NewReader(bytes.NewReader(rest[start:end])), maxBlock+1)); err != nil {
		return nil, err
	}
	if records.Len() > maxBlock {
		return nil, fmt.Errorf("it has more than %d bytes, which is the limit", maxBlock)
	}
	return append(records.Bytes(), rest[end:]...), nil
}
