package keytable

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/filelog/ondemand"
)

// typicalFields is about how many bytes the fields of a record take.
const typicalFields = 20

// Encode returns the table of an index.
func Encode(index *format.Index, id ID) ([]byte, error) {
	type item struct {
		key      string
		from, to uint32 // in fields
	}
	items := make([]item, 0, index.Len)
	fields := make([]byte, 0, typicalFields*index.Len)
	var summary ondemand.Summary
	var first base
	trimmed, err := index.Each(func(e *format.Entry) error {
		if len(items) == 0 {
			first = base{e.Revision, e.Created}
		}
		summary.Add(&e.Record)
		from := len(fields)
		fields = first.appendFields(fields, e)
		items = append(items, item{e.Key, uint32(from), uint32(len(fields))})
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(items, func(a, b item) int { return strings.Compare(a.key, b.key) })
	slices.Sort(trimmed)

	w := writer{id: id, file: make([]byte, 0, 2*len(fields))}
	var name []byte
	for _, it := range items {
		name = append(append(name[:0], recordPrefix...), it.key...)
		w.add(name, fields[it.from:it.to])
	}
	for _, revision := range trimmed {
		w.add([]byte(tombstoneName(revision)), nil)
	}
	return w.finish(&summary, first, len(trimmed)), nil
}

// A base holds the values to which the fields of all records are relative.
type base struct {
	revision uint64
	created  int64
}

func (b base) appendFields(buf []byte, e *format.Entry) []byte {
	return appendUvarints(buf,
		uint64(e.Operation), e.Revision-b.revision, uint64(e.Created-b.created), uint64(e.Deadline),
		uint64(e.Offset), uint64(e.ValueSize), uint64(e.CompressedSize))
}

// A writer builds a table from entries in ascending order.
type writer struct {
	id          ID
	file        []byte
	blocks      []byte // the part of the directory that lists them
	start       int    // of the open block
	first, last []byte // names in the open block
}

func (w *writer) add(name, fields []byte) {
	if len(w.file) == w.start {
		w.begin()
		w.first = append(w.first[:0], name...)
		w.last = w.last[:0]
	}
	shared := 0
	for shared < min(len(name), len(w.last)) && name[shared] == w.last[shared] {
		shared++
	}
	w.file = binary.AppendUvarint(w.file, uint64(shared))
	w.file = appendBytes(w.file, name[shared:])
	w.file = appendBytes(w.file, fields)
	w.last = append(w.last[:shared], name[shared:]...)
	if len(w.file)-w.start >= blockSize {
		w.endBlock()
	}
}

// begin leaves space for the checksum of a block or of the directory.
func (w *writer) begin() { w.file = append(w.file, make([]byte, checksumLen)...) }

// end fills in that checksum, and returns the length since begin.
func (w *writer) end() int {
	part := w.file[w.start:]
	binary.LittleEndian.PutUint32(part, w.id.checksum(int64(w.start), part[checksumLen:]))
	w.start = len(w.file)
	return len(part)
}

func (w *writer) endBlock() {
	if len(w.file) == w.start {
		return
	}
	length := w.end()
	w.blocks = binary.AppendUvarint(w.blocks, uint64(length))
	w.blocks = appendBytes(w.blocks, w.first)
}

// finish adds the directory and the footer.
func (w *writer) finish(s *ondemand.Summary, first base, tombstones int) []byte {
	w.endBlock()
	var hasDeadlines uint64
	if s.DeadlinesUpTo > 0 {
		hasDeadlines = 1
	}
	w.begin()
	w.file = w.id.appendTo(w.file)
	w.file = appendUvarints(w.file,
		uint64(s.Records), uint64(tombstones), first.revision, uint64(first.created),
		s.Newest, uint64(s.Earliest), uint64(s.Latest), uint64(s.Flags), hasDeadlines)
	w.file = append(w.file, w.blocks...)
	length := w.end()
	return binary.LittleEndian.AppendUint32(w.file, uint32(length))
}
