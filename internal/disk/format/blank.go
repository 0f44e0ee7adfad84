package format

import (
	"encoding/binary"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"unsafe"

	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/store"
)

// A blank record has replaced a shredded one of the same length, so all offsets stay valid. It is a
// purge of a key that consists of blankByte, and its value consists of zeros.
const blankByte = "="

// IsBlank reports whether a record is like the result of Blank.
func (e *Entry) IsBlank() bool {
	return e.Operation == store.Purge && strings.Trim(e.Key, blankByte) == ""
}

// BlankRecord returns the shortest blank record, for a segment that is written anew.
func BlankRecord(revision uint64, created int64) store.Record {
	return store.Record{Revision: revision, Operation: store.Purge, Key: blankByte, Created: created}
}

// A Range is a part of a buffer.
type Range struct{ From, To int64 }

// Blank overwrites the selected records in data, and their entries in an index. data is the part of
// a segment from an offset on. It consists of whole frames, with the header and the index if it
// reaches them. Blank returns the revisions of these records and of those that were blank already,
// and the ranges of data that it has changed, both in ascending order.
func Blank(name string, data []byte, from int64, salt uint32, selects func(*Entry) bool) (revisions []uint64, changed []Range, err error) {
	// All reads are served from data, so the decoded keys share its memory.
	frames := Scanner{Reader: &Reader{Name: name, Size: from + int64(len(data)), buf: data, at: from}, Salt: salt, At: from}
	if from == 0 {
		_, frames.At, err = ReadHeader(frames.Reader)
	}
	for err == nil {
		var f *Frame
		if f, err = frames.Try(); err != nil {
			break
		}
		for i := range f.Entries {
			switch e := &f.Entries[i]; {
			case e.IsBlank():
				revisions = append(revisions, e.Revision)
			case selects(e):
				record := Range{e.Offset - from, e.Offset - from + e.Size()}
				e.blankRecord(data[record.From:record.To])
				revisions = append(revisions, e.Revision)
				changed = append(changed, record)
			}
		}
	}
	if err != io.EOF {
		return nil, nil, err
	}
	if frames.At == frames.Size {
		return revisions, changed, nil
	}
	index := Range{frames.At - from, int64(len(data))}
	found, err := blankIndex(frames.Reader, data[index.From:], salt, frames.At, func(e *Entry) bool {
		if e.Offset < from {
			return selects(e)
		}
		_, isBlank := slices.BinarySearch(revisions, e.Revision)
		return isBlank
	})
	if found {
		changed = append(changed, index)
	}
	return revisions, changed, err
}

func (e *Entry) blankRecord(record []byte) {
	e.blankKey(&record[checksumLen])
	if value := record[len(record)-e.storedSize():]; e.isCompressed() {
		compression.Blank(value)
	} else {
		clear(value)
	}
	binary.LittleEndian.PutUint32(record, crc32.Checksum(record[checksumLen:], castagnoli))
}

// blankKey overwrites the operation and the key of an entry, where they are stored.
func (e *Entry) blankKey(op *byte) {
	*op = *op&formatFlags | byte(store.Purge)
	copy(unsafe.Slice(unsafe.StringData(e.Key), len(e.Key)), strings.Repeat(blankByte, len(e.Key)))
}

// blankIndex overwrites the selected entries of the index at an offset, which r serves from encoded.
func blankIndex(r *Reader, encoded []byte, salt uint32, at int64, selects func(*Entry) bool) (found bool, err error) {
	x, err := ReadIndex(r, salt, at)
	if err != nil {
		return false, err
	}
	var e Entry
	for rest := x.buf; x.next(&e); rest = x.buf {
		if !e.IsBlank() && selects(&e) {
			e.blankKey(&rest[0])
			found = true
		}
	}
	binary.LittleEndian.PutUint32(encoded[headLen:], saltedSum(salt, at+headLen, encoded[headLen+checksumLen:]))
	return found, nil
}
