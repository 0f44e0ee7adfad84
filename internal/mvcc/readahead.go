package mvcc

import (
	"sync"

	"github.com/revkv/kv/store"
)

// maxReadAheadValue is the size of the largest value that a listing reads ahead. Beyond it, the
// copy costs more than the cache misses, and would be wasted if the listing stops early.
const maxReadAheadValue = 2 << 10

// A valueBatch holds the values that a listing has read ahead from the log.
type valueBatch struct {
	reader    store.BatchReader
	revisions [readAhead]uint64 // in the order of the listing
	values    [readAhead][]byte
	next, end int // the part that has not been taken
}

var valueBatches = sync.Pool{New: func() any { return new(valueBatch) }}

// read replaces the batch with the values of versions, some of which may be nil.
func (b *valueBatch) read(versions []*Version) {
	clear(b.values[b.next:b.end])
	n := 0
	for _, x := range versions {
		if x != nil && x.Size > 0 && x.Size <= maxReadAheadValue {
			b.revisions[n] = x.Revision
			n++
		}
	}
	b.next, b.end = 0, n
	b.reader.Values(b.revisions[:n], b.values[:n])
}

// take returns the value of x, or nil if it was not read. It is called for each version of the
// batch, in order.
func (b *valueBatch) take(x *Version) []byte {
	if b.next == b.end || b.revisions[b.next] != x.Revision {
		return nil
	}
	value := b.values[b.next]
	b.values[b.next] = nil
	b.next++
	return value
}

// release returns the batch to the pool.
func (b *valueBatch) release() {
	clear(b.values[b.next:b.end])
	b.next, b.end = 0, 0
	b.reader = nil
	valueBatches.Put(b)
}
