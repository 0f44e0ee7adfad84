package wal

import (
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

var _ store.BatchReader = (*Log)(nil)

// readBatch is how many records Values reads together.
const readBatch = 64

// Values implements store.BatchReader.
func (l *Log) Values(revisions []uint64, values [][]byte) {
	clear(values)
	if l.loadIndexes() != nil {
		return
	}
	for from := 0; from < len(revisions); from += readBatch {
		to := min(from+readBatch, len(revisions))
		l.readValues(revisions[from:to], values[from:to])
	}
}

// readValues reads up to readBatch values. Locating a record and copying it are cache misses. Each
// step has a loop of its own, so that the CPU overlaps the misses of different records (workload E
// of BenchmarkYCSB).
func (l *Log) readValues(revisions []uint64, values [][]byte) {
	var segments [readBatch]*segment
	var locations [readBatch]location

	l.mu.RLock()
	if l.closed.Load() {
		l.mu.RUnlock()
		return
	}
	for i, revision := range revisions {
		segments[i], locations[i] = l.findReadable(revision)
	}
	for _, seg := range segments[:len(revisions)] {
		if seg != nil {
			seg.ref()
		}
	}
	l.work.Add(1) // see Value
	defer l.work.Done()
	l.mu.RUnlock()

	for i := range values {
		if segments[i] != nil {
			values[i] = make([]byte, locations[i].bytes())
		}
	}
	for i, record := range values {
		if record == nil {
			continue
		}
		if n, _ := segments[i].file.ReadAt(record, int64(locations[i].offset)); n < len(record) {
			values[i] = nil // Value reports the error
		}
	}
	for i, record := range values {
		if record == nil {
			continue
		}
		values[i] = nil
		if rec, err := format.ParseRecord(record, revisions[i]); err == nil {
			values[i] = rec.Value
		}
	}
	for _, seg := range segments[:len(revisions)] {
		if seg != nil {
			seg.unrefQuietly()
		}
	}
}
