package mvcc

import (
	"iter"
	"runtime"
	"slices"
	"sort"

	"github.com/revkv/kv/internal/subject"
)

// A Range selects keys, and their order.
type Range struct {
	Pattern subject.Pattern
	After   string // only keys after this one, in the order of the range; empty for all
	Reverse bool

	// Expected is how many keys the caller expects to read, or 0 if that is unknown. It only limits
	// the read-ahead.
	Expected int
}

// bounds returns the half-open interval of the range. An empty string is no bound.
func (r *Range) bounds() (from, until string) {
	from, until = r.Pattern.Bounds()
	switch {
	case r.After == "":
	case r.Reverse && (until == "" || r.After < until):
		until = r.After
	case !r.Reverse && r.After >= from:
		from = r.After + "\x00"
	}
	return from, until
}

// contains reports whether a key is in the range.
func (r *Range) contains(key string) bool {
	from, until := r.bounds()
	return key >= from && (until == "" || key < until) && r.Pattern.Match(key)
}

// readAhead is how many keys or revisions are looked up at a time. The lookups are cache misses,
// which the CPU overlaps if they are close together (BenchmarkScan). It divides blockSize.
const readAhead = 64

// A batch is the buffer of a walk.
type batch [readAhead]item

// batches copies the items of a tree that are in the range to b, in order, and calls yield with
// their number whenever b is full. Passing a slice instead would move b to the heap.
//
// Only the last key of a batch is compared with the end of the range. BTreeG.AscendRange would read
// every key.
func (r *Range) batches(t *tree, b *batch, yield func(n int) bool) {
	from, until := r.bounds()
	pastEnd := func(i int) bool {
		if r.Reverse {
			return b[i].key < from
		}
		return until != "" && b[i].key >= until
	}
	n, expected := 0, r.Expected
	size := firstBatchSize(expected)
	flush := func() (more bool) {
		items := b[:n]
		more = !pastEnd(n - 1)
		if !more {
			items = items[:sort.Search(n, pastEnd)]
		}
		if r.Reverse && len(items) > 0 && items[0].key == until { // the tree has no exclusive start
			items = slices.Delete(items, 0, 1)
		}
		if !r.Pattern.OnlyBounds() {
			prefetchKeys(items)
			items = slices.DeleteFunc(items, func(it item) bool { return !r.Pattern.Match(it.key) })
		}
		expected -= n
		size = nextBatchSize(expected)
		n = 0
		return yield(len(items)) && more
	}
	add := func(it item) bool {
		// Copying the whole struct would stall on store forwarding (BenchmarkList).
		b[n].key = it.key
		b[n].log = it.log
		n++
		return n < size || flush()
	}
	switch {
	case !r.Reverse && from == "":
		t.Ascend(add)
	case !r.Reverse:
		t.AscendGreaterOrEqual(item{key: from}, add)
	case until == "":
		t.Descend(add)
	default:
		t.DescendLessOrEqual(item{key: until}, add)
	}
	if n > 0 {
		flush()
	}
}

// firstBatchSize is small if the caller has no limit, because many callers stop after one key.
func firstBatchSize(expected int) int {
	if expected <= 0 {
		return readAhead / 4
	}
	return nextBatchSize(expected)
}

// nextBatchSize returns how many items to read ahead if the caller expects to read some more.
func nextBatchSize(expected int) int {
	if expected <= 0 {
		return readAhead
	}
	return min(expected, readAhead)
}

// walk yields the items of a tree that are in the range, in order.
func (r *Range) walk(t *tree, yield func(item) bool) {
	var b batch
	r.batches(t, &b, func(n int) bool {
		for _, it := range b[:n] {
			if !yield(it) {
				return false
			}
		}
		return true
	})
}

// walkBoth is walk for the union of two trees that have no key in common.
func (r Range) walkBoth(a, b *tree, yield func(item) bool) {
	nextOfB, stop := iter.Pull(func(yield func(item) bool) { r.walk(b, yield) })
	defer stop()
	y, hasY := nextOfB()
	more := true
	r.walk(a, func(x item) bool {
		for more && hasY && (y.key < x.key) != r.Reverse {
			more = yield(y)
			y, hasY = nextOfB()
		}
		more = more && yield(x)
		return more
	})
	for more && hasY {
		more = yield(y)
		y, hasY = nextOfB()
	}
}

// prefetchKeys reads keys into the CPU cache, so that the misses overlap (BenchmarkList).
func prefetchKeys(items []item) {
	var sum byte
	for i := range items {
		sum += items[i].key[0]
	}
	runtime.KeepAlive(sum) // or the compiler removes the loop
}
