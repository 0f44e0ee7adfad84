package archive

import (
	"archive/tar"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash"
	"io"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	blockSize = 4 << 20 // what a server chooses for a bucket
	// maxBlockSpan limits the sequences of a block. A server indexes the deleted ones too.
	maxBlockSpan = 1 << 20
)

// StoredSize returns the length of the message's record, which a server counts towards the limits
// of a stream.
func (m *Message) StoredSize() int {
	size := recordHeaderSize + len(m.Subject) + len(m.Data) + checksumSize
	if len(m.Header) > 0 {
		size += headerLengthSize + len(m.Header)
	}
	return size
}

// A TarWriter writes a backup in the older format. It writes no index: a server builds one from the
// blocks, as after a crash.
type TarWriter struct {
	output *s2.Writer
	files  *tar.Writer
	stream string
	last   Message // of the stream; only Sequence and Time are set

	number        int // of the current block
	block         []byte
	hash          hash.Hash64
	first, newest uint64 // the first sequence of the current block, and the last that was written
}

// NewTarWriter starts the backup of a stream with file storage. last is the last sequence that the
// stream has assigned.
func NewTarWriter(output io.Writer, config jetstream.StreamConfig, last uint64) (*TarWriter, error) {
	now := time.Now().UTC()
	meta, err := json.Marshal(struct {
		Created time.Time
		jetstream.StreamConfig
	}{now, config})
	if err != nil {
		return nil, err
	}
	w := &TarWriter{
		output: s2.NewWriter(output, s2.WriterConcurrency(1)),
		stream: config.Name,
		last:   Message{Sequence: last, Time: now.UnixNano()},
		number: 1,
	}
	w.files = tar.NewWriter(w.output)
	if err := w.writeFile(metaName, meta); err != nil {
		return nil, err
	}
	return w, w.writeFile(metaSumName, hex.AppendEncode(nil, checksumOf(config.Name, meta)))
}

func (w *TarWriter) writeFile(name string, content []byte) error {
	if err := w.files.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(len(content))}); err != nil {
		return err
	}
	_, err := w.files.Write(content)
	return err
}

// Write adds a message. Sequences must ascend.
func (w *TarWriter) Write(m *Message) error { return w.writeRecord(m, 0) }

// writeRecord adds a record whose sequence has some flags. See block.go for its layout.
func (w *TarWriter) writeRecord(m *Message, flags uint64) error {
	if len(w.block)+m.StoredSize() > blockSize || m.Sequence-w.first >= maxBlockSpan {
		if err := w.endBlock(); err != nil {
			return err
		}
	}
	if len(w.block) == 0 {
		w.first = m.Sequence
		w.hash = hashFor(fmt.Sprint(w.stream, "-", w.number))
	}
	w.newest = m.Sequence

	length := uint32(m.StoredSize())
	if len(m.Header) > 0 {
		length |= hasHeaders
	}
	b := binary.LittleEndian.AppendUint32(w.block, length)
	start := len(b)
	b = binary.LittleEndian.AppendUint64(b, m.Sequence|flags)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Time))
	w.hash.Reset()
	for _, part := range [][]byte{b[start:], []byte(m.Subject), m.Header, m.Data} {
		_, _ = w.hash.Write(part) // a hash never fails
	}
	b = binary.LittleEndian.AppendUint16(b, uint16(len(m.Subject)))
	b = append(b, m.Subject...)
	if len(m.Header) > 0 {
		b = binary.LittleEndian.AppendUint32(b, uint32(len(m.Header)))
	}
	b = append(b, m.Header...)
	b = append(b, m.Data...)
	w.block = w.hash.Sum(b)
	return nil
}

func (w *TarWriter) endBlock() error {
	if len(w.block) == 0 {
		return nil
	}
	err := w.writeFile(fmt.Sprintf("msgs/%d.blk", w.number), w.block)
	w.number++
	w.block = w.block[:0]
	return err
}

// Close completes the backup. It does not close the output.
func (w *TarWriter) Close() error {
	if w.newest < w.last.Sequence { // the server continues after the last record, even an erased one
		if err := w.writeRecord(&w.last, erased); err != nil {
			return err
		}
	}
	if err := w.endBlock(); err != nil {
		return err
	}
	if err := w.files.Close(); err != nil {
		return err
	}
	return w.output.Close()
}
