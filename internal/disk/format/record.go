package format

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"unsafe"

	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/store"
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

// uvarintLen returns the length of the varint of x. Most are short (BenchmarkOpen).
func uvarintLen(x uint64) (n int) {
	for n = 1; x >= 0x80; x >>= 7 {
		n++
	}
	return n
}

// errRecord is the error for bytes that are not a record.
var errRecord = errors.New("expected a record, found other bytes")

// parse decodes the record at the beginning of buf, except for its offset. It returns the length of
// the record, and the value as it is stored, which it does not look into: see decodeValue. Key and
// value share the memory of buf.
//
// e must be empty. Filling it in place saves copies (BenchmarkFileGet).
func (e *Entry) parse(buf []byte) (stored []byte, length int, err error) {
	if len(buf) < minRecord {
		return nil, 0, errRecord
	}
	op := buf[checksumLen]
	e.Operation = store.Operation(op &^ formatFlags)
	e.Created = int64(binary.LittleEndian.Uint64(buf[checksumLen+1:]))
	at := recordPrefixLen
	if op&flagDeadline != 0 {
		if len(buf) < minRecord+timeLen {
			return nil, 0, errRecord
		}
		e.Deadline = int64(binary.LittleEndian.Uint64(buf[at:]))
		if e.Deadline == 0 {
			return nil, 0, errRecord
		}
		at += timeLen
	}
	e.Revision, at = uvarintAt(buf, at)
	keyLen, at := uvarintAt(buf, at)
	valueLen, at := uvarintAt(buf, at)
	if at == badOffset || !e.valid() {
		return nil, 0, errRecord
	}
	left := uint64(len(buf) - at)
	if keyLen > left || valueLen > left-keyLen {
		return nil, 0, errRecord
	}
	valueAt := at + int(keyLen)
	length = valueAt + int(valueLen)
	want := binary.LittleEndian.Uint32(buf)
	if got := crc32.Checksum(buf[checksumLen:length], castagnoli); got != want {
		return nil, 0, fmt.Errorf("expected a record with checksum %08x, found %08x", want, got)
	}
	stored = buf[valueAt:length:length]
	e.Key = aliasString(buf[at:valueAt])
	e.ValueSize = len(stored)
	if op&flagCompressed == 0 {
		return stored, length, nil
	}
	size, err := compression.Len(stored)
	if err != nil || !e.markCompressed(uint64(size)) {
		return nil, 0, errRecord
	}
	return stored, length, nil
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
	var e Entry
	value, length, err := e.parse(buf)
	if err == nil && !e.isPlain() {
		value, err = e.decodeValue(value)
	}
	if err == nil && (e.Revision != revision || length != len(buf)) {
		err = fmt.Errorf("expected revision %d in %d bytes, found revision %d in %d",
			revision, len(buf), e.Revision, length)
	}
	e.Value = value
	return e.Record, err
}
