// Package dense finds the elements of a slice by their keys.
//
// A Go map stores its keys and values in a table that is up to half empty. A slice without holes and
// a [Table] of positions take much less memory, and further slices can share the positions.
// BenchmarkIndex in the module bench measures the effect.
package dense

import (
	"hash/maphash"
	"math/bits"
)

// A Table maps keys to their positions in a slice that its owner keeps. It is a hash table with
// linear probing, and stores no keys. Calls of Find may be concurrent.
type Table struct {
	keyAt func(position int) string
	len   int

	// The number of cells is a power of two. A free cell is 0. Any other has a position plus 1 in the
	// bits of the mask, and a part of the key's hash in the rest, which avoids most calls of keyAt.
	cells []uint32
}

const minCells = 8

var seed = maphash.MakeSeed()

// New returns the table of an empty slice. keyAt returns the key of an element.
func New(keyAt func(position int) string) *Table {
	return &Table{keyAt: keyAt, cells: make([]uint32, minCells)}
}

// Find returns the position of a key, and whether the slice has the key.
func (t *Table) Find(key string) (position int, ok bool) {
	for i, tag := t.hash(key); t.cells[i] != 0; i = t.next(i) {
		if t.cells[i]&^t.mask() == tag && t.keyAt(t.positionIn(i)) == key {
			return t.positionIn(i), true
		}
	}
	return 0, false
}

// Append records that an element with a new key has been appended to the slice.
func (t *Table) Append() {
	t.len++
	if t.len > len(t.cells)/5*4 {
		t.resize()
		return
	}
	t.insert(t.len - 1)
}

// Remove forgets the element at a position, and gives that position to the last element. The owner
// then calls [Cut].
func (t *Table) Remove(position int) {
	if t.len < len(t.cells)/8 {
		t.resize()
	}
	t.free(t.cellOf(position))
	t.len--
	if position != t.len {
		i := t.cellOf(t.len)
		t.cells[i] = t.cells[i]&^t.mask() | uint32(position+1)
	}
}

// Cut removes an element from a slice by moving the last one to its position. It frees the memory of
// a slice that was once much longer.
func Cut[E any](s []E, position int) []E {
	last := len(s) - 1
	s[position] = s[last]
	clear(s[last:])
	if last < cap(s)/4 && cap(s) > minCells {
		return append([]E(nil), s[:last]...)
	}
	return s[:last]
}

func (t *Table) mask() uint32 { return uint32(len(t.cells) - 1) }

func (t *Table) next(i uint32) uint32 { return (i + 1) & t.mask() }

func (t *Table) positionIn(i uint32) int { return int(t.cells[i]&t.mask()) - 1 }

// hash returns the cell at which the search for a key begins, and the rest of the key's hash.
func (t *Table) hash(key string) (home, tag uint32) {
	sum := uint32(maphash.String(seed, key))
	return sum & t.mask(), sum &^ t.mask()
}

func (t *Table) cellOf(position int) uint32 {
	i, _ := t.hash(t.keyAt(position))
	for t.positionIn(i) != position {
		i = t.next(i)
	}
	return i
}

func (t *Table) insert(position int) {
	i, tag := t.hash(t.keyAt(position))
	for t.cells[i] != 0 {
		i = t.next(i)
	}
	t.cells[i] = tag | uint32(position+1)
}

// free empties a cell, and moves back the following cells that a search would no longer reach.
func (t *Table) free(hole uint32) {
	for i := t.next(hole); t.cells[i] != 0; i = t.next(i) {
		home, _ := t.hash(t.keyAt(t.positionIn(i)))
		if (i-home)&t.mask() >= (i-hole)&t.mask() {
			t.cells[hole] = t.cells[i]
			hole = i
		}
	}
	t.cells[hole] = 0
}

// resize rebuilds the table so that a third to two thirds of its cells are used.
func (t *Table) resize() {
	t.cells = make([]uint32, max(minCells, 1<<bits.Len(uint(t.len+t.len/2))))
	for position := range t.len {
		t.insert(position)
	}
}
