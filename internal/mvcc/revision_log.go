package mvcc

import (
	"slices"
	"sync/atomic"

	"github.com/google/btree"

	"github.com/revkv/kv/store"
)

// A revisionLog is the revision log of one key: its newest version, which leads to the older ones. It stays the same while
// the key has a linked version, so an overwrite changes no tree.
type revisionLog struct {
	newest atomic.Pointer[Version] // nil after the last version was unlinked
}

// A tree has revision logs in the order of their keys. One that a view has is never changed: see clone.
type tree = btree.BTreeG[item]

// An item has its key beside the log, so searches and listings of keys read no version.
type item struct {
	key string
	log *revisionLog
}

// degree makes a full node 1,512 bytes, which just fits a size class of the allocator.
const degree = 32

func newTree() *tree { return btree.NewG(degree, func(a, b item) bool { return a.key < b.key }) }

// clone clones a tree that others may read and clone too. Clone writes to its receiver, so it gets a copy.
func clone(t *tree) *tree {
	c := *t
	return c.Clone()
}

// insertSorted inserts sorted items into an empty tree. In ascending order that leaves the nodes half full, so a second
// pass fills them. Both passes find the keys of a part in the processor's cache: see BenchmarkFirstList.
func insertSorted(t *tree, items []item) {
	for part := range slices.Chunk(items, 4096) {
		touchKeys(part)
		for _, first := range [...]int{1, 0} {
			for i := first; i < len(part); i += 2 {
				t.ReplaceOrInsert(part[i])
			}
		}
	}
}

// There are two trees, so a listing does not pass what is gone, however much that is.
const (
	absent = iota - 1 // in neither
	valued            // keys whose newest version is a value
	marked            // keys whose newest version is a marker
)

// treeOf returns which tree has a key, given its newest version or nil.
func treeOf(v *Version) int {
	switch {
	case v == nil:
		return absent
	case v.Op != store.Put:
		return marked
	}
	return valued
}
