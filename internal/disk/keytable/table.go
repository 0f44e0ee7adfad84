package keytable

import (
	"bytes"
	"encoding/binary"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/filelog/ondemand"
	"github.com/revkv/kv/store"
)

// A Table is the directory of a key table. It holds no file: each search gets a reader of it.
// Errors for a table that is damaged, or belongs to another index, match store.ErrCorrupt.
type Table struct {
	Summary    ondemand.Summary
	Tombstones int
	Size       int64 // of the file

	id     ID
	base   base
	blocks []byte // for each block its length and its first name
}

// Read reads the directory of a table.
func Read(r *format.Reader, id ID) (*Table, error) {
	footer, err := readAt(r, nil, r.Size-footerLen, footerLen)
	if err != nil {
		return nil, err
	}
	t := &Table{Size: r.Size, id: id}
	length := int64(binary.LittleEndian.Uint32(footer))
	directory, err := t.readPart(r, nil, r.Size-footerLen-length, length)
	if err != nil {
		return nil, err
	}
	body, matches := bytes.CutPrefix(directory[checksumLen:], id.appendTo(nil))
	d := decoder{buf: body}
	t.Summary.Records = int(d.uvarint())
	t.Tombstones = int(d.uvarint())
	t.base.revision = d.uvarint()
	t.base.created = int64(d.uvarint())
	t.Summary.Newest = d.uvarint()
	t.Summary.Earliest = int64(d.uvarint())
	t.Summary.Latest = int64(d.uvarint())
	t.Summary.Flags = store.Operation(d.uvarint())
	if hasDeadlines := d.uvarint(); hasDeadlines != 0 {
		t.Summary.DeadlinesUpTo = t.Summary.Newest
	}
	t.blocks = d.buf
	if d.invalid || !matches {
		return nil, r.Corrupt(0, "expected the key table of its segment, found another")
	}
	return t, nil
}

// readPart reads a block or the directory, and verifies the checksum with which it begins.
func (t *Table) readPart(r *format.Reader, buf []byte, at, length int64) ([]byte, error) {
	part, err := readAt(r, buf, at, length)
	if err != nil {
		return nil, err
	}
	if length < checksumLen || binary.LittleEndian.Uint32(part) != t.id.checksum(at, part[checksumLen:]) {
		return nil, r.Corrupt(at, "expected a part of a key table, found other bytes")
	}
	return part, nil
}

// Records calls found with each record of a range of keys, until it returns false. The entry is
// valid during the call.
func (t *Table) Records(r *format.Reader, keys ondemand.Range, found func(*format.Entry) bool) error {
	until := afterRecords
	if keys.Until != "" {
		until = recordPrefix + keys.Until
	}
	var e format.Entry
	valid := true
	err := t.scan(r, recordPrefix+keys.From, until, func(name, fields []byte) bool {
		e.Key = string(name[len(recordPrefix):])
		valid = t.base.decodeFields(fields, &e)
		return valid && found(&e)
	})
	if !valid {
		return r.Corrupt(0, "expected the fields of a record, found other bytes")
	}
	return err
}

func (b base) decodeFields(fields []byte, e *format.Entry) (ok bool) {
	d := decoder{buf: fields}
	e.Operation = store.Operation(d.uvarint())
	e.Revision = b.revision + d.uvarint()
	e.Created = b.created + int64(d.uvarint())
	e.Deadline = int64(d.uvarint())
	offset, size, compressedSize := d.uvarint(), d.uvarint(), d.uvarint()
	e.Offset, e.ValueSize, e.CompressedSize = int64(offset), int(size), int(compressedSize)
	return !d.invalid && offset <= format.MaxEnd && max(size, compressedSize) <= format.MaxFrame
}

// Trimmed calls found with each revision from first to last for which the table has a tombstone.
func (t *Table) Trimmed(r *format.Reader, first, last uint64, found func(revision uint64)) error {
	length := len(tombstoneName(0))
	return t.scan(r, tombstoneName(first), tombstoneName(last+1), func(name, _ []byte) bool {
		if len(name) == length {
			found(binary.BigEndian.Uint64(name[len(tombstonePrefix):]))
		}
		return true
	})
}

// scan calls visit with each entry with from <= name < until, until it returns false.
func (t *Table) scan(r *format.Reader, from, until string, visit func(name, fields []byte) bool) error {
	var block, name []byte
	directory := decoder{buf: t.blocks}
	length, first := int64(directory.uvarint()), directory.bytes()
	for at := int64(0); !directory.invalid; {
		nextLength, nextFirst := int64(directory.uvarint()), directory.bytes()
		isLast := directory.invalid
		if isLast || string(nextFirst) >= from { // the entries of one name can span blocks
			if string(first) >= until {
				return nil
			}
			var err error
			block, err = t.readPart(r, block, at, length)
			if err != nil {
				return err
			}
			name = name[:0]
			for d := (decoder{buf: block[checksumLen:]}); len(d.buf) > 0; {
				shared, rest, fields := d.uvarint(), d.bytes(), d.bytes()
				if d.invalid || shared > uint64(len(name)) {
					return r.Corrupt(at, "expected an entry of a key table, found other bytes")
				}
				name = append(name[:shared], rest...)
				if string(name) < from {
					continue
				}
				if string(name) >= until || !visit(name, fields) {
					return nil
				}
			}
		}
		at += length
		length, first = nextLength, nextFirst
	}
	return nil
}
