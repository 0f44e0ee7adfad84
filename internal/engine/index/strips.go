package index

import (
	"slices"
	"sync/atomic"
	"unsafe"
)

// If an index packs, the items of its B-trees would differ only in their keys, because each leads to
// its versions through the hash table. So an item of such a tree is a strip, which stands for the
// logs of many consecutive keys. Building the tree then takes one insertion for a whole strip
// (BenchmarkFirstList).
//
//	items    ""         "e"          "k"
//	strips   [a b d]    [e g h j]    [k m]
//
// The key of an item is the first key of its strip, so no item keeps the name of a removed key.
// Only the first item can have the empty key instead. In a bucket that serves as a queue, the
// smallest key is removed all the time, and that item then need not be replaced.

// maxStrip is how many keys a strip can have. Their array just fits a size class of the allocator.
const maxStrip = 63

// A strip has at least one key. Until its keys are sorted, it is a larger pile instead: see
// piles.go.
type strip struct {
	log   revisionLog // unused; the item refers to it, and it is the first field for stripOf
	keys  []string    // ascending
	owner *stripTree  // of the only tree that may change it; others copy it first
	pile  *pile       // nil, unless it takes the place of keys
}

// A stripTree is what a tree of strips has besides its B-tree. Each clone has its own.
type stripTree struct {
	log   *revisionLog // of every key: see packedLogs
	piles atomic.Int32 // how many items are piles
}

func (t tree) hasPiles() bool { return t.strips != nil && t.strips.piles.Load() > 0 }

func stripOf(it item) *strip { return (*strip)(unsafe.Pointer(it.log)) }

// add adds the item of a strip, or replaces the one with the same key.
func (t tree) add(key string, s *strip) *strip {
	logsOf(t).ReplaceOrInsert(item{key, &s.log})
	return s
}

// addCopy adds a new strip that t owns, with a copy of keys and spare capacity.
func (t tree) addCopy(key string, keys []string) *strip {
	return t.add(key, &strip{keys: append(make([]string, 0, maxStrip), keys...), owner: t.strips})
}

// itemAt returns the last item whose key is less than or equal to key, if there is one.
func (t tree) itemAt(key string) (found item, ok bool) {
	logsOf(t).DescendLessOrEqual(item{key: key}, func(it item) bool {
		found, ok = it, true
		return false
	})
	return found, ok
}

// stripAt is itemAt for a caller that will change the strip. If it finds a pile, it first replaces
// that by its strips.
func (t tree) stripAt(key string) (found item, ok bool) {
	found, ok = t.itemAt(key)
	if ok && stripOf(found).pile != nil {
		t.cut(stripOf(found).pile)
		return t.itemAt(key)
	}
	return found, ok
}

// ownStrip returns the strip of an item for a change. It first copies a strip that t shares with
// other trees.
func (t tree) ownStrip(it item) *strip {
	if s := stripOf(it); s.owner == t.strips {
		return s
	}
	return t.addCopy(it.key, stripOf(it).keys)
}

// insertIntoStrip adds a key. If the tree has it, this string replaces the other.
func (t tree) insertIntoStrip(key string) {
	it, ok := t.stripAt(key)
	if !ok { // the key precedes all others
		t.add("", &strip{keys: []string{key}, owner: t.strips})
		return
	}
	s := t.ownStrip(it)
	at, found := slices.BinarySearch(s.keys, key)
	if found {
		s.keys[at] = key
		return
	}
	if len(s.keys) == maxStrip {
		const half = maxStrip / 2
		upper := t.addCopy(s.keys[half], s.keys[half:])
		s.keys = slices.Delete(s.keys, half, maxStrip)
		if at > half {
			s, at = upper, at-half
		}
	}
	s.keys = slices.Insert(s.keys, at, key)
}

// deleteFromStrip removes a key, if the tree has it.
func (t tree) deleteFromStrip(key string) {
	it, ok := t.stripAt(key)
	if !ok {
		return
	}
	at, found := slices.BinarySearch(stripOf(it).keys, key)
	if !found {
		return
	}
	if len(stripOf(it).keys) == 1 {
		logsOf(t).Delete(it)
		return
	}
	s := t.ownStrip(it)
	s.keys = slices.Delete(s.keys, at, at+1)
	if len(s.keys) < cap(s.keys)/4 {
		s.keys = slices.Clone(s.keys)
	}
	if at > 0 || it.key == "" {
		return
	}
	first, _ := logsOf(t).Min()
	logsOf(t).Delete(it)
	if first.key == it.key {
		t.add("", s)
	} else {
		t.add(s.keys[0], s)
	}
}

// parts calls visit with the keys of a strip, or with those of each strip of a pile, until it
// returns false.
func (s *strip) parts(reverse bool, visit func(keys []string) bool) (more bool) {
	if s.pile == nil {
		return visit(s.keys)
	}
	strips := s.pile.strips()
	for i := range strips {
		if reverse {
			i = len(strips) - 1 - i
		}
		if !visit(strips[i]) {
			return false
		}
	}
	return true
}

// ascendStrips calls f with an item for each key >= from, in ascending order, until f returns
// false.
func (t tree) ascendStrips(from string, f func(item) bool) {
	log := t.strips.log
	first, ok := t.itemAt(from)
	visit := func(keys []string) bool {
		if from != "" { // until a key has reached it
			at, _ := slices.BinarySearch(keys, from)
			if keys = keys[at:]; len(keys) > 0 {
				from = ""
			}
		}
		for _, key := range keys {
			if !f(item{key, log}) {
				return false
			}
		}
		return true
	}
	if ok && !stripOf(first).parts(false, visit) { // most short scans need no second search
		return
	}
	from = ""
	logsOf(t).AscendGreaterOrEqual(first, func(it item) bool {
		return it.log == first.log || stripOf(it).parts(false, visit)
	})
}

// descendStrips calls f with an item for each key <= from, in descending order, until f returns
// false. If from is empty, it begins with the last key.
func (t tree) descendStrips(from string, f func(item) bool) {
	log := t.strips.log
	visit := func(keys []string) bool {
		if from != "" { // until a key has reached it
			if keys = keys[:countUpTo(keys, from)]; len(keys) > 0 {
				from = ""
			}
		}
		for _, key := range slices.Backward(keys) {
			if !f(item{key, log}) {
				return false
			}
		}
		return true
	}
	visitItem := func(it item) bool { return stripOf(it).parts(true, visit) }
	if from == "" {
		logsOf(t).Descend(visitItem)
	} else {
		logsOf(t).DescendLessOrEqual(item{key: from}, visitItem)
	}
}
