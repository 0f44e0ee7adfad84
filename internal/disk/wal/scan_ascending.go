package wal

import "sync"

// A scan in the order of the log reads neighbouring records with one call, together with the bytes
// between them. Without a mapping, each read is a system call (bench/sqlite).

const (
	// maxSpan is the size of the largest such read.
	maxSpan = 128 << 10
	// maxSkipped is about how many bytes can be copied in the time of a system call.
	maxSkipped = 8 << 10
)

var spanBuffers = sync.Pool{New: func() any { return new([maxSpan]byte) }}

// readAscending is the rest of ReadValues for a batch in the order of the log.
func readAscending(batch []batchRecord, values [][]byte) {
	buffer := spanBuffers.Get().(*[maxSpan]byte)
	defer spanBuffers.Put(buffer)
	for len(batch) > 0 {
		n := 1
		if batch[0].seg == nil || values[0] == nil || batch[0].bytes() > maxSpan {
			values[0] = nil
		} else {
			n = spanLength(batch, values)
			readSpan(batch[:n], values[:n], buffer[:])
		}
		batch = batch[n:]
		values = values[n:]
	}
}

func (b *batchRecord) end() int64 { return int64(b.offset) + b.bytes() }

// spanLength returns how many records can be read together with the first one, including that.
func spanLength(batch []batchRecord, values [][]byte) int {
	first := &batch[0]
	for i := 1; i < len(batch); i++ {
		rec := &batch[i]
		skipped := int64(rec.offset) - batch[i-1].end()
		isNear := rec.seg == first.seg && 0 <= skipped && skipped <= maxSkipped
		if !isNear || values[i] == nil || rec.end()-int64(first.offset) > maxSpan {
			return i
		}
	}
	return len(batch)
}

// readSpan fills the values of neighbouring records, or replaces them by nil.
func readSpan(records []batchRecord, values [][]byte, buffer []byte) {
	start := int64(records[0].offset)
	buffer = buffer[:records[len(records)-1].end()-start]
	n, _ := records[0].seg.file.ReadAt(buffer, start) // Value reports the error
	if n < len(buffer) {
		clear(values)
		return
	}
	for i := range records {
		rec := &records[i]
		values[i] = rec.copyValue(values[i], buffer[int64(rec.offset)-start:rec.end()-start])
	}
}
