package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"unsafe"

	"github.com/revkv/kv/internal/header"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/internal/compression"
)

// An Entry is a record without its value. Indexes consist of entries. Decoded keys share the memory
// of the decoded buffer, so clone a key to keep it.
type Entry struct {
	store.Record       // Value is nil
	ValueSize    int   // without compression
	Offset       int64 // of the record in the segment

	CompressedSize int // of the value in the segment; 0 if it is not compressed
}

// EntryOf returns the entry of an uncompressed record at an offset.
func EntryOf(rec *store.Record, offset int64) *Entry {
	e := &Entry{Record: *rec, ValueSize: len(rec.Value), Offset: offset}
	e.Value = nil
	return e
}

// Size returns the length of the record in the segment.
func (e *Entry) Size() int64 {
	stored := e.storedSize()
	varints := uvarintLen(e.Revision) + uvarintLen(uint64(len(e.Key))) + uvarintLen(uint64(stored))
	size := int64(recordPrefixLen + varints)
	if e.Deadline != 0 {
		size += timeLen
	}
	return size + int64(len(e.Key)) + int64(stored)
}

func (e *Entry) isCompressed() bool { return e.CompressedSize > 0 }

// isPlain reports whether any stored bytes are a valid value, and need no decoding.
func (e *Entry) isPlain() bool { return !e.isCompressed() && e.Operation&store.HasHeaders == 0 }

// storedSize returns the length of the value in the segment.
func (e *Entry) storedSize() int {
	if e.isCompressed() {
		return e.CompressedSize
	}
	return e.ValueSize
}

// markCompressed records that the stored value is a block, for a value of size bytes. It reports
// whether a record can have these lengths.
func (e *Entry) markCompressed(size uint64) bool {
	if e.ValueSize == 0 || size <= uint64(e.ValueSize) || size > MaxFrame {
		return false
	}
	e.CompressedSize = e.ValueSize
	e.ValueSize = int(size)
	return true
}

func uvarintLen(x uint64) int { return (bits.Len64(x|1) + 6) / 7 }

// errRecord is the error for bytes that are not a record.
var errRecord = errors.New("expected a record, found other bytes")

// parseRecord decodes the record at the beginning of buf, except for its offset. It returns the
// value as it is stored, and does not look into it: see decodeValue. Key and value share the memory
// of buf.
func parseRecord(buf []byte) (e Entry, stored []byte, err error) {
	if len(buf) < minRecord {
		return e, nil, errRecord
	}
	d := decoder{buf: buf[checksumLen:]}
	op := d.byte()
	e.Operation = store.Operation(op &^ formatFlags)
	e.Created = int64(d.uint64())
	if op&flagDeadline != 0 {
		e.Deadline = int64(d.uint64())
		if e.Deadline == 0 {
			return e, nil, errRecord
		}
	}
	e.Revision = d.uvarint()
	keyLen := d.uvarint()
	valueLen := d.uvarint()
	key := d.bytes(keyLen)
	stored = d.bytes(valueLen)
	if d.invalid || !e.valid() {
		return e, nil, errRecord
	}
	length := len(buf) - len(d.buf)
	want := binary.LittleEndian.Uint32(buf)
	if got := crc32.Checksum(buf[checksumLen:length], castagnoli); got != want {
		return e, nil, fmt.Errorf("expected a record with checksum %08x, found %08x", want, got)
	}
	e.Key = aliasString(key)
	e.ValueSize = len(stored)
	if op&flagCompressed == 0 {
		return e, stored, nil
	}
	size, err := compression.Len(stored)
	if err != nil || !e.markCompressed(uint64(size)) {
		return e, nil, errRecord
	}
	return e, stored, nil
}

// decodeValue returns the value of a record, given the bytes that are stored for it.
func (e *Entry) decodeValue(stored []byte) (value []byte, err error) {
	value = stored
	if e.isCompressed() {
		value, err = compression.Decode(stored)
		if err != nil {
			return nil, err
		}
	}
	if e.Operation&store.HasHeaders != 0 {
		if _, _, ok := header.Cut(value); !ok {
			return nil, errors.New("expected headers, found no empty line after them")
		}
	}
	return value, nil
}

// checkValue returns the error of decodeValue. It decompresses only a value with headers.
func (e *Entry) checkValue(stored []byte) error {
	switch {
	case e.Operation&store.HasHeaders != 0:
		_, err := e.decodeValue(stored)
		return err
	case e.isCompressed():
		return compression.Check(stored)
	}
	return nil
}

// aliasString returns a string that shares the memory of b. This saves an allocation per key when a
// database is opened.
func aliasString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// valid reports whether a record can have this operation and revision.
func (e *Entry) valid() bool {
	kind := e.Operation.Kind()
	return kind >= store.Put && kind <= store.Purge && e.Revision > 0 && e.Revision <= store.MaxRevision
}

// ParseRecord decodes a record that fills buf and has the given revision. Key and value share the
// memory of buf, except that a compressed value is decompressed into new memory.
func ParseRecord(buf []byte, revision uint64) (rec store.Record, err error) {
	e, value, err := parseRecord(buf)
	if err == nil && !e.isPlain() {
		value, err = e.decodeValue(value)
	}
	if err == nil && (e.Revision != revision || e.Size() != int64(len(buf))) {
		err = fmt.Errorf("expected revision %d in %d bytes, found revision %d in %d",
			revision, len(buf), e.Revision, e.Size())
	}
	rec = e.Record
	rec.Value = value
	return rec, err
}
