package wal

import (
	"sync"
	"time"

	"github.com/revkv/kv/internal/prefetch"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
)

// A scan announces its reads in batches. In the CPU cache, the misses of a batch then overlap
// (BenchmarkYCSB, workload E). If the page cache misses too, the files are read ahead, which point
// reads do not do (BenchmarkCold).

const (
	// maxBatch is the number of records that are located at a time.
	maxBatch = 64
	// maxBatchedRecord is the size of the largest record whose value a batch reads.
	maxBatchedRecord = 1 << 10
	// prefetchDistance is by how many records the prefetching is ahead of the reading.
	prefetchDistance = 8

	// If recordsPerCheck records take longer than minDiskRead, one may have waited for the disk.
	recordsPerCheck = 16
	minDiskRead     = 20 * time.Microsecond
)

// A mappedFile is a file whose reads can be prepared.
type mappedFile interface {
	// Prefetch loads bytes into the CPU cache, without I/O.
	Prefetch(off int64, n int)
	// Touch waits until the page at an offset is in the page cache.
	Touch(off int64)
	// ReadAround starts to load a range that contains an offset into the page cache.
	ReadAround(off int64) (from, to int64)
}

// A batchRecord is a record of a batch. seg is nil if it was not found.
type batchRecord struct {
	location
	seg  *segment
	file mappedFile // or nil
}

var recordBuffers = sync.Pool{New: func() any { return new([maxBatchedRecord]byte) }}

// readBatch implements Log.ReadValues. values can be nil.
func (r *readers) readBatch(revisions []uint64, values [][]byte) {
	if !r.work.enter() {
		clear(values)
		return
	}
	defer r.work.leave()
	g := r.acquire()
	defer r.leave(g)
	buffer := recordBuffers.Get().(*[maxBatchedRecord]byte)
	defer recordBuffers.Put(buffer)
	var records [maxBatch]batchRecord
	batch := records[:min(len(revisions), maxBatch)]
	g.locate(batch, revisions)

	for i := range min(len(batch), prefetchDistance) {
		batch[i].prefetch()
	}
	cached, start := true, time.Now()
	for i := range batch {
		if ahead := i + prefetchDistance; ahead < len(batch) {
			batch[ahead].prefetch()
		}
		if rec := &batch[i]; values != nil && values[i] != nil {
			values[i] = rec.readValue(values[i], buffer[:])
		} else if rec.file != nil {
			rec.file.Touch(int64(rec.offset))
		}
		if cached && (i%recordsPerCheck == recordsPerCheck-1 || i == len(batch)-1) {
			elapsed := time.Since(start)
			start = start.Add(elapsed)
			cached = elapsed < minDiskRead || !r.hasFaulted()
			if !cached {
				readAround(batch)
			}
		}
	}
	clear(values[min(len(batch), len(values)):])
}

// scannedValue is Value for a scan that announces no batches.
func (r *readers) scannedValue(revision uint64) ([]byte, error) {
	start := time.Now()
	value, err := r.Value(revision)
	if time.Since(start) < minDiskRead || !r.hasFaulted() || !r.work.enter() {
		return value, err
	}
	defer r.work.leave()
	g := r.acquire()
	defer r.leave(g)
	var batch [1]batchRecord
	g.locate(batch[:], []uint64{revision})
	readAround(batch[:])
	return value, err
}

// locate finds the records of revisions.
func (g *generation) locate(batch []batchRecord, revisions []uint64) {
	for i := range batch {
		batch[i].seg = g.segmentOf(revisions[i])
		shared := batch[i].seg.sharedLocator()
		from, to := shared.candidates(revisions[i])
		prefetch.Slice(shared.locations[from:to])
	}
	for i := range batch {
		rec := &batch[i]
		var found bool
		rec.location, found = rec.seg.lookUp(revisions[i])
		if found {
			rec.file, _ = rec.seg.file.(mappedFile)
		} else {
			rec.seg = nil
		}
	}
}

func (b *batchRecord) prefetch() {
	if b.file != nil {
		b.file.Prefetch(int64(b.offset), int(b.bytes()))
	}
}

// readValue verifies the record in a buffer, and copies its value to a slice of the same length. It
// returns that slice, or nil.
func (b *batchRecord) readValue(value, buffer []byte) []byte {
	if b.seg == nil || b.bytes() > int64(len(buffer)) {
		return nil
	}
	buffer = buffer[:b.bytes()]
	if n, _ := b.seg.file.ReadAt(buffer, int64(b.offset)); n < len(buffer) {
		return nil
	}
	rec, err := format.ParseRecord(buffer, b.revision)
	if err != nil || len(rec.Value) != len(value) {
		return nil
	}
	copy(value, rec.Value)
	return value
}

// hasFaulted reports whether the process has waited for a disk since the last call.
func (r *readers) hasFaulted() bool {
	faults := fsutil.MajorFaults()
	return r.majorFaults.Swap(faults) != faults
}

// readAround starts to load the surroundings of each record.
func readAround(batch []batchRecord) {
	var last *segment
	var from, to int64
	for _, rec := range batch {
		offset := int64(rec.offset)
		if rec.file != nil && (rec.seg != last || offset < from || offset >= to) {
			last = rec.seg
			from, to = rec.file.ReadAround(offset)
		}
	}
}
