// Package shrink frees the memory of slices and maps that were once much larger. Go keeps that
// memory: a map never shrinks, and a slice holds its whole array, also the part before its start.
//
// The owner of a collection keeps a [Peak] beside it, and calls [Slice] or [Map] after each
// removal. The collection is copied when it has fallen to a quarter of its peak, so a removal takes
// amortized constant time.
package shrink

import (
	"maps"
	"unsafe"
)

// A Peak is the greatest length of a collection since it was last copied. The zero Peak is that of
// a new collection.
type Peak int

const (
	factor  = 4
	minPeak = 64 // smaller collections are never copied
)

// Note records a length. It is needed only before a removal of many elements at once.
func (p *Peak) Note(length int) { *p = max(*p, Peak(length)) }

// Fell records a length, and reports whether the collection is to be copied now.
func (p *Peak) Fell(length int) bool {
	p.Note(length)
	if *p < minPeak || length > int(*p)/factor {
		return false
	}
	*p = Peak(length)
	return true
}

// Slice returns s, or a copy that takes less memory.
func Slice[T any](s []T, p *Peak) []T {
	if !p.Fell(len(s)) {
		return s
	}
	return append([]T(nil), s...) // an empty result must not point into the old array
}

// Map returns m, or a copy that takes less memory.
func Map[K comparable, V any](m map[K]V, p *Peak) map[K]V {
	if !p.Fell(len(m)) {
		return m
	}
	smaller := make(map[K]V, len(m)) // maps.Clone would keep the capacity
	maps.Copy(smaller, m)
	return smaller
}

// maxReusedBytes is the size of the largest array that Reuse keeps.
const maxReusedBytes = 48 << 10

// Reuse empties a slice, and keeps its array if that is small. It assigns only the length then,
// which needs no write barrier (BenchmarkSmall).
func Reuse[T any](list *[]T) {
	var element T
	switch {
	case uintptr(cap(*list))*unsafe.Sizeof(element) > maxReusedBytes:
		*list = nil
	case len(*list) == 1: // faster than clear
		(*list)[0] = element
	case len(*list) > 1:
		clear(*list)
	}
	*list = (*list)[:0]
}
