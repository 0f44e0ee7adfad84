package mvcc

import (
	"context"
	"slices"
	"sync"
)

// keys has the revision logs in two trees: those of keys with a value, which listings have, and apart from them those with a marker. So a
// listing does not pass what is gone, however much that is.
type keys [2]sorted

// sorted has some of the keys in order. Sorting a key costs more than the rest of a write, so writers leave it to readers.
// They only log the keys whose state changes. Changes are numbered, and a view has the number at which it was opened, so a
// reader gets the keys exactly as the view sees them:
//
//	changes      ... 7 a   8 b   9 a   10 c
//	list         has those before 8
//	view         opened at 10: its list is the other one with b and a, as it sees them
type sorted struct {
	sorting sync.Mutex // held by the reader that changes the list; taken before Engine.mu

	// Engine.mu guards these fields.
	list    *tree    // never changed: readers change a clone
	at      uint64   // the list has the changes before this one; less than first if there is none
	first   uint64   // number of changes[0]
	changes []string // keys whose state has changed
	logging bool     // a view was opened since the list was forgotten
}

// log logs that a key has changed. With more changes than a limit, sorting all keys again is faster.
func (s *sorted) log(key string, limit int) {
	if !s.logging {
		s.first++
		return
	}
	if s.changes = append(s.changes, key); len(s.changes) <= limit {
		return
	}
	if s.trim(s.at); len(s.changes) > limit/2 { // else only old views needed them
		s.forget()
	}
}

// trim drops the changes before a number, unless there are none.
func (s *sorted) trim(number uint64) {
	if number > s.first {
		s.changes = s.changes[number-s.first:]
		s.first = number
	}
	if len(s.changes) == 0 {
		s.changes = nil // a reader may still use the old ones
	}
}

// forget drops the list. The next reader sorts all keys again.
func (s *sorted) forget() {
	s.first += uint64(len(s.changes))
	s.list, s.changes, s.logging = nil, nil, false
}

// next returns the number of the next change, and the list if it has all before that. From then on, changes are logged.
func (s *sorted) next() (number uint64, list *tree) {
	s.logging, number = true, s.first+uint64(len(s.changes))
	if s.at == number {
		list = s.list
	}
	return number, list
}

// tree returns a tree as v sees it, or nil if the view or the engine is closed.
func (v *View) tree(which int) *tree {
	if t := v.trees[which].Load(); t != nil || v.engine.Err() != nil {
		return t
	}
	e, s, n := v.engine, &v.engine.index.keys[which], v.changes[which]
	s.sorting.Lock()
	defer s.sorting.Unlock()
	e.mu.Lock()
	list, from, to := s.list, min(s.at, n), max(s.at, n)
	complete := from >= s.first
	var changes []string
	size := [...]int{valued: e.index.counts.Keys - e.index.counts.Markers, marked: e.index.counts.Markers}[which]
	if complete {
		changes, size = s.changes[from-s.first:to-s.first], int(to-from)
	}
	e.mu.Unlock()
	if !complete || list == nil {
		list = newTree()
	} else {
		list = clone(list)
	}
	items := v.items(which, changes, !complete, size)
	if !complete {
		insertSorted(list, items)
		items = nil
	}
	for _, it := range items {
		if it.log != nil {
			list.ReplaceOrInsert(it)
		} else {
			list.Delete(it)
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	// The state of a watcher can be closed at any time. Then it has lost versions, and the tree keys.
	if e.Err() != nil || !slices.ContainsFunc(e.views.open, func(x *View) bool { return x.number == v.number }) {
		return nil
	}
	v.trees[which].Store(list)
	if n > s.at && n >= s.first {
		s.list, s.at = list, n
		s.trim(min(n, e.views.open[0].changes[which]))
	}
	return list
}

// items returns the items of some keys, or of all keys of a tree, in order. These are about size. One that is not in the
// tree has no log.
func (v *View) items(which int, names []string, all bool, size int) []item {
	items := make([]item, 0, size)
	if all {
		for _, newest := range v.engine.index.table.all() {
			if treeOf(v.upTo(newest, v.revision)) == which {
				items = append(items, item{newest.Key, newest.log})
			}
		}
	}
	for _, name := range names {
		it := item{key: name}
		if x := v.upTo(v.engine.index.newest(name), v.revision); treeOf(x) == which {
			it.log = x.log
		}
		items = append(items, it)
	}
	sortItems(items)
	return items
}

// Prepare sorts the keys for a walk, unless the context ends. After the bucket was opened that takes about as long as
// opening it (BenchmarkFirstList), and is done for later views too. Sorting while opening would make programs that never
// list pay that time, and 26 bytes for each key. After an error the view is closed.
func (v *View) Prepare(ctx context.Context, r *Range, others bool) error {
	if r.Pattern.Exact || v.isSorted(valued) && (!others || v.isSorted(marked)) {
		return nil
	}
	done := make(chan struct{})
	go func() {
		if v.tree(valued); others {
			v.tree(marked)
		}
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		go func() {
			<-done
			v.Close()
		}()
		return ctx.Err()
	}
}

// isSorted reports whether sorted returns at once, or almost.
func (v *View) isSorted(which int) bool {
	if v.trees[which].Load() != nil {
		return true
	}
	s, n := &v.engine.index.keys[which], v.changes[which]
	v.engine.mu.Lock()
	defer v.engine.mu.Unlock()
	return v.engine.index.table.count <= maxBatch || min(s.at, n) >= s.first && max(s.at, n)-min(s.at, n) <= maxBatch
}
