// Package keytable encodes and searches key tables. A key table is the index of a sealed segment in
// key order, in a file of its own. It is a function of that index, which never changes, so a table
// is either valid or rejected by its checksums. docs/internals/file-format.md specifies
// the bytes.
//
//	block | block | ... | directory | u32: length of the directory
//
// Records and tombstones are entries of one sorted sequence. The first byte of a name tells them
// apart.
package keytable

import (
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/revkv/kv/internal/disk/format"
)

const (
	version     = 1
	blockSize   = 4 << 10 // a block ends with the entry that reaches this size
	checksumLen = 4
	footerLen   = 4

	recordPrefix    = "k" // precedes the key of a record
	afterRecords    = "l"
	tombstonePrefix = "t" // precedes a revision in big-endian order

	// fingerprintLen is how many bytes of an index enter an ID. They include its checksum.
	fingerprintLen = 32
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// An ID identifies the index from which a table is made. It enters every checksum of the table.
type ID struct {
	salt        uint32
	size        int64
	fingerprint uint32
}

// ReadID returns the ID of the index at an offset of a segment.
func ReadID(segment *format.Reader, salt uint32, at int64) (ID, error) {
	front, err := readAt(segment, nil, at, min(fingerprintLen, segment.Size-at))
	if err != nil {
		return ID{}, err
	}
	return ID{salt: salt, size: segment.Size, fingerprint: crc32.Checksum(front, castagnoli)}, nil
}

func (id ID) appendTo(buf []byte) []byte {
	buf = append(buf, version)
	buf = binary.LittleEndian.AppendUint32(buf, id.salt)
	buf = binary.LittleEndian.AppendUint64(buf, uint64(id.size))
	return binary.LittleEndian.AppendUint32(buf, id.fingerprint)
}

// checksum returns the checksum of the block or directory at an offset of a table.
func (id ID) checksum(at int64, body []byte) uint32 {
	seed := binary.LittleEndian.AppendUint64(id.appendTo(make([]byte, 0, 32)), uint64(at))
	return crc32.Update(crc32.Checksum(seed, castagnoli), castagnoli, body)
}

func tombstoneName(revision uint64) string {
	return string(binary.BigEndian.AppendUint64([]byte(tombstonePrefix), revision))
}

// readAt reads exactly n bytes into buf, or into a larger buffer. Unlike the methods of a Reader,
// it does not read ahead.
func readAt(r *format.Reader, buf []byte, at, n int64) ([]byte, error) {
	if at < 0 || n < 0 || n > r.Size-at || n > format.MaxFrame {
		return nil, format.ReadError(r.Name, r.Size, io.EOF)
	}
	if int64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	got, err := r.File.ReadAt(buf[:n], at)
	if int64(got) < n {
		return nil, format.ReadError(r.Name, at+int64(got), err)
	}
	return buf[:n], nil
}

// A decoder consumes values from the front of buf. After an invalid value it returns only zeros.
type decoder struct {
	buf     []byte
	invalid bool
}

func (d *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		*d = decoder{invalid: true}
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

// bytes consumes a length, and so many bytes.
func (d *decoder) bytes() []byte {
	n := d.uvarint()
	if n > uint64(len(d.buf)) {
		*d = decoder{invalid: true}
		return nil
	}
	b := d.buf[:n]
	d.buf = d.buf[n:]
	return b
}

func appendBytes(buf, b []byte) []byte {
	return append(binary.AppendUvarint(buf, uint64(len(b))), b...)
}

func appendUvarints(buf []byte, values ...uint64) []byte {
	for _, v := range values {
		buf = binary.AppendUvarint(buf, v)
	}
	return buf
}
