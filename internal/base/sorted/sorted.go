// Package sorted declares the B-trees that are fields of structs.
//
// The compiler instantiates a generic type, with all its methods, in every package that can reach it
// through the fields of an imported type. So each *btree.BTreeG below a kv.Bucket would be compiled
// again in every package that uses one. An interface has no code to compile.
package sorted

import "github.com/google/btree"

// A Set is a *btree.BTreeG.
type Set[T any] interface {
	Len() int
	Has(T) bool
	Min() (T, bool)
	ReplaceOrInsert(T) (T, bool)
	Delete(T) (T, bool)
	Clear(keepNodes bool)
	Ascend(btree.ItemIteratorG[T])
	AscendGreaterOrEqual(T, btree.ItemIteratorG[T])
}
