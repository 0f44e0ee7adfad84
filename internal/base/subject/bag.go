package subject

import (
	"slices"

	"github.com/revkv/kv/internal/base/shrink"
)

// A bag is an unordered list. Removing a value that occurs once takes amortized constant time.
type bag[T comparable] struct {
	list  []T
	index *bagIndex[T] // nil until a value is removed from a long list
}

// A bagIndex finds the values of a bag.
type bagIndex[T comparable] struct {
	at   map[T]int // an occurrence of each value; it can lack a value that was added twice
	peak shrink.Peak
}

// maxSearched is the length up to which searching a list is cheaper than an index.
const maxSearched = 32

func (b *bag[T]) add(value T) {
	if b.index != nil {
		b.index.at[value] = len(b.list)
	}
	b.list = append(b.list, value)
}

// remove removes one occurrence of a value, which must be in the bag.
func (b *bag[T]) remove(value T) {
	i, last := b.find(value), len(b.list)-1
	moved := b.list[last]
	b.list[i] = moved
	b.list = slices.Delete(b.list, last, last+1)
	if b.index == nil {
		return
	}
	b.index.at[moved] = i
	delete(b.index.at, value)
	if b.index.peak.Fell(len(b.list)) {
		*b = bag[T]{list: append([]T(nil), b.list...)}
	}
}

// find returns where a value is in the list.
func (b *bag[T]) find(value T) int {
	if b.index == nil && len(b.list) > maxSearched {
		b.index = &bagIndex[T]{at: make(map[T]int, len(b.list))}
		for i, v := range b.list {
			b.index.at[v] = i
		}
	}
	if b.index != nil {
		if i, ok := b.index.at[value]; ok {
			return i
		}
	}
	return slices.Index(b.list, value)
}
