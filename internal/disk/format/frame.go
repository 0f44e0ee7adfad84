package format

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/revkv/kv/store"
)

// Kinds of heads.
const (
	kindFrame = 1
	kindIndex = 2
)

// headLen is the length of a head in bytes.
const headLen = 16

// A head precedes each frame and the index.
type head struct {
	kind     byte
	length   int64 // of the data after the head
	unsynced int64 // bytes before the head that may not have been durable when it was written
}

// put encodes a head into buf, for an offset of the segment.
func (h *head) put(buf []byte, salt uint32, at int64) {
	binary.LittleEndian.PutUint32(buf[4:], uint32(h.kind))
	binary.LittleEndian.PutUint32(buf[8:], uint32(h.length))
	binary.LittleEndian.PutUint32(buf[12:], uint32(h.unsynced))
	binary.LittleEndian.PutUint32(buf, saltedSum(salt, at, buf[4:headLen]))
}

// parseHead decodes a head. ok is false if the bytes are not a head for this offset.
func parseHead(buf []byte, salt uint32, at int64) (h head, ok bool) {
	kind := binary.LittleEndian.Uint32(buf[4:])
	h.kind = byte(kind)
	h.length = int64(binary.LittleEndian.Uint32(buf[8:]))
	h.unsynced = int64(binary.LittleEndian.Uint32(buf[12:]))
	if kind != kindFrame && kind != kindIndex {
		return h, false
	}
	return h, binary.LittleEndian.Uint32(buf) == saltedSum(salt, at, buf[4:headLen])
}

// A frame consists of records and lists of tombstones. Each begins with a checksum and an
// operation.
const (
	opTombstones = 4 // the operation of a list of trimmed revisions

	// These are set in the operation of a record, like the flags of package store.
	flagDeadline   = 0x80
	flagCompressed = 0x10
	formatFlags    = flagDeadline | flagCompressed
)

// maxReusedFrame is the capacity above which a FrameWriter does not reuse its buffer.
const maxReusedFrame = 1 << 20

const (
	timeLen = 8
	// recordPrefixLen is the length of the checksum, the operation and the creation time.
	recordPrefixLen = checksumLen + 1 + timeLen
)

// minRecord is the length of the smallest record: without key, value and deadline, and with a
// revision below 128.
const minRecord = recordPrefixLen + 3

// RecordRoom is the maximum length of a record without its key and value.
const RecordRoom = recordPrefixLen + timeLen + 3*binary.MaxVarintLen64

// A FrameWriter encodes a frame: records, then tombstones.
type FrameWriter struct{ buf []byte }

// Reset begins a new frame. It reuses the buffer unless that is very large.
func (w *FrameWriter) Reset() {
	if cap(w.buf) > maxReusedFrame {
		w.buf = nil
	}
	w.buf = append(w.buf[:0], make([]byte, headLen)...)
}

// Grow allocates space for n more bytes.
func (w *FrameWriter) Grow(n int) { w.buf = slices.Grow(w.buf, n) }

// Len returns the length of the frame so far.
func (w *FrameWriter) Len() int64 { return int64(len(w.buf)) }

// Empty reports whether the frame has neither records nor tombstones.
func (w *FrameWriter) Empty() bool { return len(w.buf) <= headLen }

// operation returns the operation byte of an uncompressed record, for both frames and indexes.
func operation(rec *store.Record) byte {
	if rec.Deadline != 0 {
		return byte(rec.Operation) | flagDeadline
	}
	return byte(rec.Operation)
}

// Record adds a record. Entry.Size computes its length.
func (w *FrameWriter) Record(rec *store.Record) { w.record(rec, operation(rec), rec.Value) }

// CompressedRecord adds a record with a block in place of its value. The block is that value in the
// S2 block format, and is shorter. The segment must be marked as Compressed, and the entry of the
// record gets the length of the block as its CompressedSize.
func (w *FrameWriter) CompressedRecord(rec *store.Record, block []byte) {
	w.record(rec, operation(rec)|flagCompressed, block)
}

// record adds a record with the bytes that are stored for its value.
func (w *FrameWriter) record(rec *store.Record, op byte, stored []byte) {
	start := len(w.buf)
	buf := append(w.buf, 0, 0, 0, 0, op)
	buf = binary.LittleEndian.AppendUint64(buf, uint64(rec.Created))
	if rec.Deadline != 0 {
		buf = binary.LittleEndian.AppendUint64(buf, uint64(rec.Deadline))
	}
	buf = binary.AppendUvarint(buf, rec.Revision)
	buf = binary.AppendUvarint(buf, uint64(len(rec.Key)))
	buf = binary.AppendUvarint(buf, uint64(len(stored)))
	buf = append(buf, rec.Key...)
	w.buf = append(buf, stored...)
	w.putChecksum(start)
}

// Copy adds an encoded record.
func (w *FrameWriter) Copy(record []byte) { w.buf = append(w.buf, record...) }

// Trim adds tombstones for revisions. The list can be empty.
func (w *FrameWriter) Trim(revisions []uint64) {
	if len(revisions) == 0 {
		return
	}
	start := len(w.buf)
	w.buf = append(w.buf, 0, 0, 0, 0, opTombstones)
	w.buf = binary.AppendUvarint(w.buf, uint64(len(revisions)))
	last := uint64(0)
	for _, revision := range revisions {
		w.buf = appendDelta(w.buf, last, revision)
		last = revision
	}
	w.putChecksum(start)
}

// putChecksum completes the record or the list of tombstones that begins at start.
func (w *FrameWriter) putChecksum(start int) {
	binary.LittleEndian.PutUint32(w.buf[start:], crc32.Checksum(w.buf[start+checksumLen:], castagnoli))
}

// Finish returns the frame, with checksums for an offset of the segment. It is valid until the next
// Reset.
func (w *FrameWriter) Finish(salt uint32, at, unsynced int64) []byte {
	h := head{kind: kindFrame, length: w.Len() - headLen, unsynced: unsynced}
	h.put(w.buf, salt, at)
	return w.buf
}

// appendDelta appends a revision, as the difference to the previous one.
func appendDelta(buf []byte, before, revision uint64) []byte {
	return binary.AppendVarint(buf, int64(revision-before))
}

// parseTombstones decodes the list of trimmed revisions at the beginning of buf, and returns its
// length.
func parseTombstones(buf []byte) (revisions []uint64, length int, err error) {
	d := decoder{buf: buf[checksumLen+1:]}
	revisions = d.revisions()
	length = len(buf) - len(d.buf)
	if d.invalid || binary.LittleEndian.Uint32(buf) != crc32.Checksum(buf[checksumLen:length], castagnoli) {
		return nil, 0, errors.New("expected tombstones, found other bytes")
	}
	return revisions, length, nil
}
