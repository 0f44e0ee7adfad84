package archive

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"

	"github.com/minio/highwayhash"

	"github.com/revkv/kv/store"
)

// A block is a file of records. A record is
//
//	u32   length of the whole record; the top bit is set if there are headers
//	u64   sequence; the top bit marks an erased message, and the next one a tombstone
//	i64   time
//	u16   length of the subject
//	      subject
//	u32   length of the headers, if there are any
//	      headers, data
//	8     HighwayHash of everything except the three lengths
//
// The key of the hash is the SHA-256 of the name of the stream and the number of the block.
const (
	recordHeaderSize = 22
	headerLengthSize = 4
	checksumSize     = 8
	maxRecord        = 32 << 20 // a server rejects longer ones

	hasHeaders = 1 << 31
	erased     = 1 << 63
	tombstone  = 1 << 62
)

// hashFor returns the checksum function for a key.
func hashFor(key string) hash.Hash64 {
	sum := sha256.Sum256([]byte(key))
	h, err := highwayhash.New64(sum[:])
	if err != nil {
		panic(err) // the key has the right length
	}
	return h
}

// checksumOf returns the checksum of a whole file of a stream.
func checksumOf(stream string, content []byte) []byte {
	h := hashFor(stream)
	_, _ = h.Write(content) // a hash never fails
	return h.Sum(nil)
}

// A block reads the records of a file.
type block struct {
	path   string
	number int
	size   int64
	read   func(n int) ([]byte, error) // returns the next bytes, which are valid until the next call
	hash   hash.Hash64

	inBackup bool // nothing but its first record tells whether it is encrypted

	at     int64
	sum    [checksumSize]byte // of the last valid record
	failed bool               // there is no valid record at the offset
	header [recordHeaderSize]byte
	actual [checksumSize]byte // saves an allocation for each record
}

func newBlock(path, stream string, number int, size int64, read func(n int) ([]byte, error)) *block {
	return &block{path: path, number: number, size: size, read: read, hash: hashFor(fmt.Sprint(stream, "-", number))}
}

// blockOf returns a block that is in memory.
func blockOf(path, stream string, number int, content []byte) *block {
	return newBlock(path, stream, number, int64(len(content)), readerOf(content))
}

func readerOf(content []byte) func(n int) ([]byte, error) {
	rest := bytes.NewBuffer(content)
	return func(n int) ([]byte, error) { return rest.Next(n), nil }
}

// A record is a message, an erased message, or a tombstone for an earlier message.
type record struct {
	Message
	block             int
	erased, tombstone bool
}

func (r *record) isMessage() bool { return !r.erased && !r.tombstone }

// header returns the first value of a header of a message, or "".
func (r *record) header(name string) string {
	if len(r.Header) == 0 {
		return ""
	}
	_, rest, _ := bytes.Cut(r.Header, []byte("\r\n"+name+":"))
	value, _, _ := bytes.Cut(rest, []byte("\r\n"))
	return string(bytes.TrimSpace(value))
}

// each calls f with every record, until f returns an error. A record is valid during the call.
func (b *block) each(f func(*record) error) error {
	var r record
	for b.at < b.size {
		if err := b.next(&r); err != nil {
			b.failed = true
			return err
		}
		if err := f(&r); err != nil {
			return err
		}
	}
	return nil
}

func (b *block) corrupt(format string, args ...any) error {
	return &store.CorruptError{File: b.path, Offset: b.at, Reason: fmt.Sprintf(format, args...)}
}

// corruptOrEncrypted is corrupt, except for the first record in a backup: an encrypted block fails
// there too.
func (b *block) corruptOrEncrypted(reason string) error {
	if b.at == 0 && b.inBackup {
		return fmt.Errorf("%s at byte 0: %w, or damaged", b.path, ErrEncrypted)
	}
	return b.corrupt("%s", reason)
}

// next reads the next record.
func (b *block) next(r *record) error {
	remaining := b.size - b.at
	if remaining < recordHeaderSize {
		return b.corrupt("expected a message, found the last %d bytes", remaining)
	}
	header, err := b.read(recordHeaderSize)
	if err != nil {
		return err
	}
	header = append(b.header[:0], header...)
	length := recordLength(header)
	bodyLength := length - recordHeaderSize
	subjectEnd, dataStart := bodyOffsets(header)
	switch {
	case b.at == 0 && b.inBackup && string(header[:3]) == "cmp":
		return fmt.Errorf("%s: %w", b.path, ErrCompressed)
	case bodyLength < dataStart+checksumSize || bodyLength > maxRecord:
		return b.corruptOrEncrypted("expected a message, found other bytes")
	case int64(length) > remaining:
		return b.corrupt("expected a message of %d bytes, found the end of the block", length)
	}
	body, err := b.read(bodyLength)
	if err != nil {
		return err
	}
	if !b.isIntact(header, body) {
		return b.corruptOrEncrypted("the checksum of the message does not match")
	}
	sequence := binary.LittleEndian.Uint64(header[4:])
	*r = record{block: b.number, tombstone: sequence&tombstone != 0}
	r.Sequence = sequence &^ (erased | tombstone)
	r.erased = sequence&erased != 0 || r.Sequence == 0
	r.Time = int64(binary.LittleEndian.Uint64(header[12:]))
	r.Subject = string(body[:subjectEnd])
	r.Data = body[dataStart : bodyLength-checksumSize]
	if dataStart > subjectEnd {
		n := int64(binary.LittleEndian.Uint32(body[subjectEnd:]))
		if n > int64(len(r.Data)) {
			return b.corrupt("expected headers of %d bytes, found %d", n, len(r.Data))
		}
		if !b.inBackup && contradictsHeaders(r.Data, int(n)) {
			return b.corrupt("the headers do not end after %d bytes", n)
		}
		r.Header, r.Data = r.Data[:n:n], r.Data[n:]
	}
	b.sum = b.actual
	b.at += int64(length)
	return nil
}

// contradictsHeaders reports whether text begins with headers that do not end at length. No checksum
// covers that length, and a corrupt one would change the value.
func contradictsHeaders(text []byte, length int) bool {
	const first, last = "NATS/1.0", "\r\n\r\n"
	return !bytes.HasSuffix(text[:length], []byte(last)) && bytes.HasPrefix(text, []byte(first)) && bytes.Contains(text, []byte(last))
}

// bodyOffsets returns where the subject ends in the body of a record, and where its headers or its
// data begin. The length of the headers is between them.
func bodyOffsets(header []byte) (subjectEnd, dataStart int) {
	subjectEnd = int(binary.LittleEndian.Uint16(header[20:]))
	if binary.LittleEndian.Uint32(header)&hasHeaders == 0 {
		return subjectEnd, subjectEnd
	}
	return subjectEnd, subjectEnd + headerLengthSize
}

// isIntact reports whether the body of a record ends with the right checksum.
func (b *block) isIntact(header, body []byte) bool {
	subjectEnd, dataStart := bodyOffsets(header)
	end := len(body) - checksumSize
	if end < dataStart {
		return false
	}
	b.hash.Reset()
	for _, part := range [][]byte{header[4:20], body[:subjectEnd], body[dataStart:end]} {
		_, _ = b.hash.Write(part) // a hash never fails
	}
	return bytes.Equal(b.hash.Sum(b.actual[:0]), body[end:])
}

// StoredSize returns the length of the message's record, which a server counts towards the limits
// of a stream.
func (m *Message) StoredSize() int {
	size := recordHeaderSize + len(m.Subject) + len(m.Data) + checksumSize
	if len(m.Header) > 0 {
		size += headerLengthSize + len(m.Header)
	}
	return size
}
