package index

import "sync/atomic"

// An index that is loaded on demand gets the versions of a key after newer revisions of other keys.
// The lock is held throughout this file.

// PrepareRestore must be called before n versions with old revisions are added. revision(i) returns
// these revisions in ascending order. It inserts all missing blocks of the revisionIndex at once,
// because each insertion copies the list of blocks.
func (x *Index) PrepareRestore(n int, revision func(i int) uint64) {
	var missing []uint64
	blocks := x.revisions.all()
	for i := range n {
		number := revision(i) / blockSize
		if i > 0 && number == revision(i-1)/blockSize {
			continue
		}
		at := searchBlocks(blocks, number)
		if at == len(blocks) { // add appends this block and the later ones
			break
		}
		if blocks[at].number != number {
			missing = append(missing, number)
		}
	}
	if len(missing) > 0 {
		x.revisions.insertBlocks(missing)
	}
}

// Restored must be called after versions with old revisions were added.
func (x *Index) Restored() { x.keptAfter = 0 }

// DiscardTrees discards the B-trees. If they lack most keys, building them is cheaper than merging.
func (x *Index) DiscardTrees() {
	for kind := range x.ordered {
		x.ordered[kind].reset()
		x.ordered[kind].first++ // so that no open snapshot makes its tree the current one
	}
}

// insertBlocks adds empty blocks with ascending numbers to a copy of the list.
func (r *revisionIndex) insertBlocks(numbers []uint64) {
	old := r.all()
	blocks := make([]block, 0, len(old)+len(numbers)+1)
	for _, number := range numbers {
		at := searchBlocks(old, number)
		blocks = append(blocks, old[:at]...)
		blocks = append(blocks, block{number: number, hashes: new([blockSize]atomic.Uint32)})
		old = old[at:]
	}
	r.set(append(blocks, old...))
	r.empty += len(numbers)
}

// olderBlock returns a block before the last one, and inserts it if it is missing.
func (r *revisionIndex) olderBlock(number uint64) *block {
	i := searchBlocks(r.all(), number)
	if r.all()[i].number != number {
		r.insertBlocks([]uint64{number})
	}
	return &r.all()[i]
}
