// Package ranked provides a sorted set whose items can be read by their rank, from snapshots.
//
// It is a copy-on-write B+ tree that counts the items of each subtree. Unlike google/btree, it counts
// a range in logarithmic time, is built from unsorted items in one step, takes snapshots under a read
// lock, and needs a single allocation for a small set (BenchmarkIndex in the module bench).
package ranked

import (
	"slices"
	"sort"
	"sync/atomic"
)

// An Item has a total order.
type Item[T any] interface{ Compare(T) int }

// A Tree is a sorted set. The zero Tree is empty. A copy of a Tree is a snapshot for as long as its
// [Writer] is pinned. A Tree retains nothing of an item that has been deleted.
type Tree[T Item[T]] struct {
	items    []T       // in an inner node, the first item of each child
	children []Tree[T] // nil in a leaf
	len      int
	owner    *Pin // the two slices may be changed in place while this is the Writer's current Pin
}

// A node has at most maxItems items. One with fewer than minItems is merged with a neighbor.
const (
	maxItems = 32
	minItems = maxItems / 4
)

// A Writer changes any number of trees. It copies a node only if a snapshot may still be reading it.
// Calls of Pin may be concurrent with each other, but not with changes.
type Writer struct{ current *Pin }

// A Pin protects snapshots from changes.
type Pin struct{ readers atomic.Int64 }

// NewWriter returns a Writer without snapshots.
func NewWriter() *Writer { return &Writer{new(Pin)} }

// Pin preserves the present state of the writer's trees, until the result is released.
func (w *Writer) Pin() *Pin {
	w.current.readers.Add(1)
	return w.current
}

// Release ends one call of [Writer.Pin]. It may be concurrent with changes.
func (p *Pin) Release() { p.readers.Add(-1) }

// owner returns the owner of the nodes that no snapshot reads.
func (w *Writer) owner() *Pin {
	if w.current.readers.Load() > 0 {
		w.current = new(Pin)
	}
	return w.current
}

// Len returns the number of items.
func (t *Tree[T]) Len() int { return t.len }

// Rank returns the number of items for which precedes is true. These must be the first ones.
func (t *Tree[T]) Rank(precedes func(T) bool) int {
	n := sort.Search(len(t.items), func(i int) bool { return !precedes(t.items[i]) })
	if t.children == nil || n == 0 {
		return n
	}
	return total(t.children[:n-1]) + t.children[n-1].Rank(precedes)
}

// First returns the first items with ranks in [from, until): as many as are adjacent in memory, and
// at least one. The range must not be empty. The caller must not change the items.
func (t *Tree[T]) First(from, until int) []T {
	items, first := t.leaf(from)
	return items[from-first : min(until-first, len(items))]
}

// Last is [Tree.First] for the end of the range.
func (t *Tree[T]) Last(from, until int) []T {
	items, first := t.leaf(until - 1)
	return items[max(from-first, 0) : until-first]
}

// leaf returns the items of the leaf that has a rank, and the rank of the first of them.
func (t *Tree[T]) leaf(rank int) (items []T, first int) {
	for t.children != nil {
		i := 0
		for first+t.children[i].len <= rank {
			first += t.children[i].len
			i++
		}
		t = &t.children[i]
	}
	return t.items, first
}

// Stage adds an item to a new tree, in any order. The tree is unusable until [Tree.Build] is called.
func (t *Tree[T]) Stage(item T) { t.items = append(t.items, item) }

// Build makes a tree of the staged items. That is faster than inserting them, and fills the nodes.
func (t *Tree[T]) Build(w *Writer) {
	slices.SortFunc(t.items, T.Compare)
	t.items = slices.CompactFunc(t.items, func(a, b T) bool { return a.Compare(b) == 0 })
	t.len = len(t.items)
	t.owner = w.owner()
	t.grow()
	if cap(t.items) > len(t.items) {
		t.items = slices.Clone(t.items)
	}
}

// Insert adds an item, unless the tree has an equal one.
func (t *Tree[T]) Insert(w *Writer, item T) {
	t.insert(w.owner(), item)
	t.grow()
}

// Delete removes an item, if the tree has it.
func (t *Tree[T]) Delete(w *Writer, item T) {
	t.delete(w.owner(), item)
	if len(t.children) == 1 {
		*t = t.children[0]
	}
}

func (t *Tree[T]) insert(owner *Pin, item T) {
	t.own(owner)
	i, found := slices.BinarySearchFunc(t.items, item, T.Compare)
	switch {
	case found:
	case t.children == nil:
		t.items = slices.Insert(t.items, i, item)
		t.len++
	default:
		t.changeChild(max(i-1, 0), item, (*Tree[T]).insert)
	}
}

func (t *Tree[T]) delete(owner *Pin, item T) {
	t.own(owner)
	i, found := slices.BinarySearchFunc(t.items, item, T.Compare)
	switch {
	case t.children == nil && found:
		t.items = slices.Delete(t.items, i, i+1)
		t.len--
	case found:
		t.changeChild(i, item, (*Tree[T]).delete)
	case t.children != nil && i > 0:
		t.changeChild(i-1, item, (*Tree[T]).delete)
	}
}

// own makes the slices of a node safe to change.
func (t *Tree[T]) own(owner *Pin) {
	if t.owner != owner {
		*t = Tree[T]{slices.Clone(t.items), slices.Clone(t.children), t.len, owner}
	}
}

// changeChild inserts an item into a child or deletes it, and then keeps the child's size in bounds.
func (t *Tree[T]) changeChild(i int, item T, change func(child *Tree[T], owner *Pin, item T)) {
	child := &t.children[i]
	t.len -= child.len
	change(child, t.owner, item)
	t.len += child.len
	t.items[i] = child.items[0]

	switch {
	case len(child.items) > maxItems:
		t.replace(i, i+1, child.split())
	case len(child.items) < minItems:
		i = max(i-1, 0)
		left, right := t.children[i], t.children[i+1]
		merged := Tree[T]{items: slices.Concat(left.items, right.items), owner: t.owner}
		if left.children != nil {
			merged.children = slices.Concat(left.children, right.children)
		}
		t.replace(i, i+2, merged.split())
	}
}

// replace puts nodes in the place of the children from i up to j.
func (t *Tree[T]) replace(i, j int, nodes []Tree[T]) {
	t.children = slices.Replace(t.children, i, j, nodes...)
	t.items = slices.Replace(t.items, i, j, firstItems(nodes)...)
}

// grow adds levels to a tree until its root is small enough.
func (t *Tree[T]) grow() {
	for len(t.items) > maxItems {
		t.children = t.split()
		t.items = firstItems(t.children)
	}
}

// split copies the content of a node into as few nodes as can hold it, of about equal sizes.
func (t *Tree[T]) split() []Tree[T] {
	nodes := make([]Tree[T], (len(t.items)+maxItems-1)/maxItems)
	from := 0
	for i := range nodes {
		until := from + (len(t.items)-from)/(len(nodes)-i)
		node := Tree[T]{items: slices.Clone(t.items[from:until]), len: until - from, owner: t.owner}
		if t.children != nil {
			node.children = slices.Clone(t.children[from:until])
			node.len = total(node.children)
		}
		nodes[i] = node
		from = until
	}
	return nodes
}

func firstItems[T Item[T]](nodes []Tree[T]) []T {
	items := make([]T, len(nodes))
	for i := range nodes {
		items[i] = nodes[i].items[0]
	}
	return items
}

func total[T Item[T]](nodes []Tree[T]) (n int) {
	for i := range nodes {
		n += nodes[i].len
	}
	return n
}
