package format

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"slices"

	"github.com/revkv/kv/store"
)

// An IndexWriter encodes the index of a segment during appends, so that sealing the segment is
// fast. Opening a sealed segment reads only its index.
type IndexWriter struct {
	entries  []byte // after space for what comes before them
	count    uint64
	revision uint64 // of the last record, like the next two
	created  int64
	end      int64

	trimmed     []byte
	trimCount   uint64
	lastTrimmed uint64
}

// indexFront is the maximum length of an index before its entries: head, checksum and count.
const indexFront = headLen + checksumLen + binary.MaxVarintLen64

// Reset empties the index. It reuses the buffers.
func (w *IndexWriter) Reset() {
	if cap(w.entries) > 16<<20 { // after an append of very many records
		w.entries = nil
	}
	*w = IndexWriter{entries: append(w.entries[:0], make([]byte, indexFront)...), trimmed: w.trimmed[:0]}
}

// Grow allocates space for an index of n bytes.
func (w *IndexWriter) Grow(n int64) { w.entries = slices.Grow(w.entries, int(n)) }

// Add adds a record. Records must be added in the order of the segment.
func (w *IndexWriter) Add(e *Entry) {
	buf := append(w.entries, operation(&e.Record))
	buf = binary.AppendUvarint(buf, e.Revision-w.revision)
	buf = binary.AppendVarint(buf, e.Created-w.created)
	if e.Deadline != 0 {
		buf = binary.AppendVarint(buf, e.Deadline-e.Created)
	}
	buf = binary.AppendUvarint(buf, uint64(e.Offset-w.end))
	buf = binary.AppendUvarint(buf, uint64(len(e.Key)))
	buf = binary.AppendUvarint(buf, uint64(e.ValueSize))
	w.entries = append(buf, e.Key...)
	w.count++
	w.revision, w.created, w.end = e.Revision, e.Created, e.Offset+e.Size()
}

// Trim adds a tombstone for a revision in this or another segment.
func (w *IndexWriter) Trim(revision uint64) {
	w.trimmed = appendStep(w.trimmed, w.lastTrimmed, revision)
	w.trimCount++
	w.lastTrimmed = revision
}

// TrimmedLen returns the length of the tombstones in bytes.
func (w *IndexWriter) TrimmedLen() int { return len(w.trimmed) }

// Finish returns the index, with checksums for an offset of the segment. It is valid until the next
// call.
func (w *IndexWriter) Finish(salt uint32, at, unsynced int64) []byte {
	var count [binary.MaxVarintLen64]byte
	n := binary.PutUvarint(count[:], w.count)
	copy(w.entries[indexFront-n:], count[:n])
	index := append(binary.AppendUvarint(w.entries, w.trimCount), w.trimmed...)
	w.entries, index = index[:len(w.entries)], index[indexFront-n-checksumLen-headLen:]
	binary.LittleEndian.PutUint32(index[headLen:], sum(salt, at+headLen, index[headLen+checksumLen:]))
	h := head{kindIndex, int64(len(index)) - headLen, unsynced}
	h.put(index, salt, at)
	return index
}

// minEntry is the minimum length of an entry in an index.
const minEntry = 6

// An Index reads the index of a segment: first the entries, then the tombstones.
type Index struct {
	decoder
	Len   int    // entries that are left
	name  string // of the segment
	limit int64  // where the records of the segment end

	revision uint64 // of the last record, like the next two
	created  int64
	end      int64
}

// sumIndex reads the index at an offset of a segment in parts of a maximum size, and compares its checksum. It returns
// the last part.
func sumIndex(r *Reader, salt uint32, at, partSize int64) (part []byte, err error) {
	front, err := r.Bytes(at, headLen+checksumLen)
	if err != nil {
		return nil, err
	}
	h, ok := parseHead(front, salt, at)
	if !ok || h.kind != kindIndex || h.length < checksumLen {
		return nil, r.Corrupt(at, "expected an index, found other bytes")
	}
	at += headLen
	want, got := binary.LittleEndian.Uint32(front[headLen:]), uint32(0)
	for next, end := at+checksumLen, at+h.length; next < end; next += int64(len(part)) {
		if part, err = r.Bytes(next, min(end-next, partSize)); err != nil {
			return nil, err
		}
		got = crc32.Update(got, castagnoli, part)
	}
	if got ^= sum(salt, at, nil); got != want {
		return nil, r.Corrupt(at, "expected an index with checksum %08x, found %08x", want, got)
	}
	return part, nil
}

// CheckIndex compares the checksum of the index at an offset of a segment. It reads a part at a time.
func CheckIndex(r *Reader, salt uint32, at int64) error {
	_, err := sumIndex(r, salt, at, readAhead)
	return err
}

// ReadIndex reads the index at an offset of a segment.
func ReadIndex(r *Reader, salt uint32, at int64) (*Index, error) {
	body, err := sumIndex(r, salt, at, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	r.buf = nil // it belongs to the index
	return newIndex(r.Name, body, at), nil
}

// Index returns the index so far of a segment whose frames end at an offset, and the bytes that it would take in the file.
func (w *IndexWriter) Index(name string, at int64) (x *Index, size int64) {
	index := w.Finish(0, at, 0)
	return newIndex(name, slices.Clone(index[headLen+checksumLen:]), at), int64(len(index))
}

func newIndex(name string, body []byte, at int64) *Index {
	x := &Index{decoder: decoder{buf: body}, name: name, limit: at}
	if n := x.uvarint(); n <= uint64(len(x.buf)/minEntry) {
		x.Len = int(n)
	} else {
		x.fail()
	}
	return x
}

// Each calls found with each entry, and returns the tombstones. The index does not move, so it can be read again.
func (x Index) Each(found func(e *Entry) error) (trimmed []uint64, err error) {
	e := new(Entry)
	var ok bool
	for *e, ok = x.Next(); ok; *e, ok = x.Next() {
		if err := found(e); err != nil {
			return nil, err
		}
	}
	trimmed, ok = x.Trimmed()
	if !ok {
		return nil, &store.CorruptError{File: x.name, Offset: x.limit, Reason: "expected an index, found other bytes"}
	}
	return trimmed, nil
}

// Next returns the next entry. ok is false after the last one, and if the index is invalid. Trimmed
// tells the two apart.
func (x *Index) Next() (e Entry, ok bool) {
	if x.Len == 0 || x.bad {
		return e, false
	}
	x.Len--
	op := x.byte()
	e.Operation = store.Operation(op &^ expires)
	e.Revision = x.revision + x.uvarint()
	e.Created = x.created + x.varint()
	if op&expires != 0 {
		e.Deadline = e.Created + x.varint()
	}
	offset, keyLen, valueLen := x.uvarint(), x.uvarint(), x.uvarint()
	e.Key = text(x.bytes(keyLen))
	if x.bad || !e.valid() || op&expires != 0 && e.Deadline == 0 || e.Revision <= x.revision || offset > uint64(x.limit) || valueLen > MaxFrame {
		x.fail()
		return e, false
	}
	e.Offset, e.ValueSize = x.end+int64(offset), int(valueLen)
	x.revision, x.created, x.end = e.Revision, e.Created, e.Offset+e.Size()
	if x.end > x.limit {
		x.fail()
	}
	return e, !x.bad
}

// Trimmed returns the tombstones in the order of their appends. ok is false if the index is
// invalid. Call it after the last entry.
func (x *Index) Trimmed() (revisions []uint64, ok bool) {
	revisions = x.revisions()
	return revisions, !x.bad && x.Len == 0 && len(x.buf) == 0
}
