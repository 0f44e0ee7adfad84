package mvcc

import (
	"iter"
	"runtime"
	"slices"
	"sort"

	"github.com/revkv/kv/internal/subject"
)

// A Range says which keys a walk has.
type Range struct {
	Pattern subject.Pattern
	After   string // only keys behind this one, in the direction of the walk; empty if all
	Reverse bool
}

// bounds returns from which key up to, but without, which one a range goes. An empty string is no bound.
func (r *Range) bounds() (from, until string) {
	p := r.Pattern
	if p.Exact { // not the keys that begin with it
		p = p.Within("", p.Prefix+"\x00")
	}
	from, until = p.Bounds()
	switch {
	case r.After == "":
	case r.Reverse && (until == "" || r.After < until):
		until = r.After
	case !r.Reverse && r.After >= from:
		from = r.After + "\x00"
	}
	return from, until
}

// batches puts the items of a tree that are in the range into b, some at a time, and yields how many. The tree can be nil.
// Only the last key of a batch is compared with the end; AscendRange would read each one. If yield got a slice, b would
// be on the heap.
func (r *Range) batches(t *tree, b *[batchSize]item, yield func(n int) bool) {
	from, until := r.bounds()
	behind := func(i int) bool {
		if r.Reverse {
			return b[i].key < from
		}
		return until != "" && b[i].key >= until
	}
	n, all := 0, r.Pattern.OnlyBounds()
	flush := func() bool {
		items := b[:n]
		n = 0
		more := !behind(len(items) - 1)
		if !more {
			items = items[:sort.Search(len(items), behind)]
		}
		if r.Reverse && b[0].key == until && len(items) > 0 { // the tree cannot begin behind a key
			items = slices.Delete(items, 0, 1)
		}
		if !all {
			touchKeys(items)
			items = slices.DeleteFunc(items, func(it item) bool { return !r.Pattern.Match(it.key) })
		}
		return yield(len(items)) && more
	}
	add := func(it item) bool {
		b[n] = it
		n++
		return n < batchSize || flush()
	}
	switch {
	case t == nil:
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

// touchKeys reads keys into the processor's cache. The misses overlap: see BenchmarkList.
func touchKeys(items []item) {
	var sum byte
	for _, it := range items {
		sum += it.key[0]
	}
	runtime.KeepAlive(sum)
}

// walk yields the items of batches one by one.
func (r *Range) walk(t *tree, yield func(item) bool) {
	var b [batchSize]item
	r.batches(t, &b, func(n int) bool {
		for _, it := range b[:n] {
			if !yield(it) {
				return false
			}
		}
		return true
	})
}

// walk yields the keys in a range that have a value in the view. With others, it also has those with a marker, or
// with a value in the past.
func (v *View) walk(r *Range, others bool, yield func(item) bool) {
	if key := r.Pattern.Prefix; r.Pattern.Exact {
		if x := v.engine.index.newest(key); x != nil && r.has(key) {
			yield(item{key, x.log})
		}
		return
	}
	if others || v.asOf < v.revision {
		if markers := v.tree(marked); markers != nil && markers.Len() > 0 {
			merge(*r, v.tree(valued), markers, yield)
			return
		}
	}
	r.walk(v.tree(valued), yield)
}

// has reports whether a key is in the range.
func (r *Range) has(key string) bool {
	from, until := r.bounds()
	return key >= from && (until == "" || key < until) && r.Pattern.Match(key)
}

// merge is Range.walk for two trees with different keys.
func merge(r Range, a, b *tree, yield func(item) bool) {
	next, stop := iter.Pull(func(yield func(item) bool) { r.walk(b, yield) })
	defer stop()
	y, more := next()
	ok := true
	r.walk(a, func(x item) bool {
		for ; ok && more && (y.key < x.key) != r.Reverse; y, more = next() {
			ok = yield(y)
		}
		ok = ok && yield(x)
		return ok
	})
	for ok && more && yield(y) {
		y, more = next()
	}
}
