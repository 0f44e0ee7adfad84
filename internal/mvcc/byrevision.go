package mvcc

import (
	"sort"
	"sync/atomic"
)

// revisions finds versions by revision. For each revision it has the hash of the key, which leads
// to the version by way of the index. So it takes four bytes for each revision, and the garbage
// collector ignores it. Blocks without versions are removed when there are many, so the size
// depends on the number of versions, not of writes.
//
//	revision    1      2      3      4      5            index   #a -> 3
//	hash        -      -      #a     #c     #b                   #b -> 5
//	                                                             #c -> 4
//
// Readers take no lock. Engine.mu serializes writers.
type revisionIndex struct {
	index  *hashTable
	blocks atomic.Pointer[[]block] // in rising order; readers never write to them
	empty  int                     // blocks without versions
}

// blockSize is how many revisions a block has.
const blockSize = 256

// A block is small, so that a search stays in the processor's cache: see BenchmarkPut. Readers do not copy it.
type block struct {
	number uint64 // its first revision divided by blockSize
	used   int32  // revisions that have a version; guarded by Engine.mu
	kept   int32  // revisions whose version was not dropped; guarded by Engine.mu
	hashes *[blockSize]atomic.Uint32
}

func (r *revisionIndex) all() []block {
	if all := r.blocks.Load(); all != nil {
		return *all
	}
	return nil
}

func (r *revisionIndex) set(blocks []block) { r.blocks.Store(&blocks) }

// add adds a revision, greater than all before, of a key with a hash.
func (r *revisionIndex) add(revision uint64, hash uint32) {
	blocks := r.all()
	if len(blocks) == 0 || blocks[len(blocks)-1].number != revision/blockSize {
		blocks = append(blocks, block{number: revision / blockSize, hashes: new([blockSize]atomic.Uint32)}) // behind what readers look at
		r.set(blocks)
		r.empty++
	}
	b := &blocks[len(blocks)-1]
	b.hashes[revision%blockSize].Store(hash)
	b.kept++
	if b.used++; b.used == 1 {
		r.empty--
	}
}

// drop notes that the version of a revision was dropped.
func (r *revisionIndex) drop(revision uint64) {
	blocks := r.all()
	blocks[search(blocks, revision/blockSize)].kept--
}

// keptAfter returns how many versions with a greater revision are kept. Engine.mu is held.
func (r *revisionIndex) keptAfter(revision uint64) (n int) {
	next := revision/blockSize + 1
	for v := r.next(revision, next*blockSize-1); v != nil; v = r.next(v.Revision, next*blockSize-1) {
		if v.dropped.Load() == 0 {
			n++
		}
	}
	blocks := r.all()
	for _, b := range blocks[search(blocks, next):] {
		n += int(b.kept)
	}
	return n
}

// skipDropped returns a revision, or a greater one if the blocks up to there have only versions
// that were dropped. Views can retain many.
func (r *revisionIndex) skipDropped(revision uint64) uint64 {
	blocks := r.all()
	for _, b := range blocks[search(blocks, (revision+1)/blockSize):] {
		revision = max(revision+1, b.number*blockSize) - 1
		if b.kept > 0 {
			break
		}
	}
	return revision
}

// remove removes a revision.
func (r *revisionIndex) remove(revision uint64) {
	blocks := r.all()
	b := &blocks[search(blocks, revision/blockSize)]
	b.hashes[revision%blockSize].Store(0)
	if b.used--; b.used > 0 {
		return
	}
	if r.empty++; r.empty > len(blocks)/8 { // copying the list for each block would take quadratic time
		left := make([]block, 0, len(blocks)-r.empty+1)
		for _, b := range blocks {
			if b.used > 0 {
				left = append(left, b)
			}
		}
		r.set(left)
		r.empty = 0
	}
}

// next returns the first version with a revision greater than one and at most another, or nil.
func (r *revisionIndex) next(after, last uint64) *Version {
	blocks, revision := r.all(), after+1
	for i := search(blocks, revision/blockSize); i < len(blocks); i++ {
		b := &blocks[i]
		for revision = max(revision, b.number*blockSize); revision/blockSize == b.number; revision++ {
			if revision > last {
				return nil
			}
			if revision%readAhead == 0 {
				r.touch(b, revision%blockSize)
			}
			if hash := b.hashes[revision%blockSize].Load(); hash != 0 {
				if v := r.index.at(hash, revision); v != nil {
					return v
				}
			}
		}
	}
	return nil
}

// touch reads the slots of the next revisions into the processor's cache. No branch depends on them, so
// the cache misses overlap: see BenchmarkWatchStart.
func (r *revisionIndex) touch(b *block, first uint64) {
	for i := range b.hashes[first : first+readAhead] {
		hash := b.hashes[first+uint64(i)].Load()
		r.index.touch(hash)
		r.index.touch(hash + 3) // the next cache line
	}
}

// touchBlock reads what remove clears. If the hash stayed, next would look up each revision that is gone.
func (r *revisionIndex) touchBlock(revision uint64) {
	blocks := r.all()
	if i := search(blocks, revision/blockSize); i < len(blocks) {
		blocks[i].hashes[revision%blockSize].Load()
	}
}

// search returns the index of the first block with at least a number.
func search(blocks []block, number uint64) int {
	if last := len(blocks) - 1; last >= 0 && number <= blocks[last].number { // usually no block behind it is missing
		if i := last - int(min(blocks[last].number-number, uint64(last))); blocks[i].number == number {
			return i
		}
	}
	return sort.Search(len(blocks), func(i int) bool { return blocks[i].number >= number })
}
