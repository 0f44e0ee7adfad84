package index

import (
	"iter"
	"sort"
	"sync/atomic"
	"unsafe"

	"github.com/revkv/kv/internal/base/prefetch"
)

// A revisionIndex finds versions by revision, for watchers, exports and expiry. For each revision
// it stores the hash of the key, which leads to the version through the hash table. That takes four
// bytes a revision, and the garbage collector does not scan it:
//
//	revision    1      2      3      4      5            table   #a -> 3
//	hash        -      -      #a     #c     #b                   #b -> 5
//	                                                             #c -> 4
//
// Empty blocks are removed, so the size depends on the number of versions, not of writes. Readers
// take no lock. The lock serializes writers.
type revisionIndex struct {
	table  *hashTable
	blocks atomic.Pointer[[]block] // in ascending order
	empty  int                     // how many blocks have no version
}

// blockSize is how many revisions a block covers.
const blockSize = 256

// A block covers consecutive revisions. It is small, so that a search of the blocks stays in the
// CPU cache (BenchmarkPut). Readers without the lock must not copy it.
type block struct {
	number   uint64                    // its first revision divided by blockSize
	linked   int32                     // how many revisions have a version; guarded by the lock
	retained int32                     // how many of these are dropped; guarded by the lock
	hashes   *[blockSize]atomic.Uint32 // 0 if the revision has no version
}

func (b *block) kept() int { return int(b.linked - b.retained) }

// hash returns the element of hashes for a revision. An implicit nil check would load the first
// element, which is a cache miss of its own (BenchmarkPut).
func (b *block) hash(revision uint64) *atomic.Uint32 {
	if b.hashes == nil {
		panic("index: block without hashes")
	}
	return &b.hashes[revision%blockSize]
}

func (r *revisionIndex) all() []block {
	if all := r.blocks.Load(); all != nil {
		return *all
	}
	return nil
}

func (r *revisionIndex) set(blocks []block) { r.blocks.Store(&blocks) }

func (r *revisionIndex) clear() { r.blocks.Store(nil) }

// blockOf returns the block of a revision that has a version.
func (r *revisionIndex) blockOf(revision uint64) *block {
	blocks := r.all()
	return &blocks[searchBlocks(blocks, revision/blockSize)]
}

// add adds a revision with the hash of its key. It is the greatest so far, except in restore.go.
func (r *revisionIndex) add(revision uint64, hash uint32) {
	blocks, number := r.all(), revision/blockSize
	var b *block
	if last := len(blocks) - 1; last >= 0 && blocks[last].number == number {
		b = &blocks[last]
	} else {
		b = r.otherBlock(number)
	}
	b.hash(revision).Store(hash)
	if b.linked == 0 {
		r.empty--
	}
	b.linked++
}

// load is add for a list without readers, and the greatest revision. An atomic store would wait for
// all earlier cache misses (BenchmarkOpen).
func (r *revisionIndex) load(revision uint64, hash uint32) {
	blocks := r.all()
	last := len(blocks) - 1
	if last < 0 || blocks[last].number != revision/blockSize {
		r.add(revision, hash)
		return
	}
	*(*uint32)(unsafe.Pointer(blocks[last].hash(revision))) = hash
	blocks[last].linked++
}

// otherBlock returns a block that is not the last one so far, and adds it if it is missing.
func (r *revisionIndex) otherBlock(number uint64) *block {
	blocks := r.all()
	if len(blocks) > 0 && number < blocks[len(blocks)-1].number {
		return r.olderBlock(number)
	}
	// Appending in place is safe: readers hold a shorter slice.
	blocks = append(blocks, block{number: number, hashes: new([blockSize]atomic.Uint32)})
	r.set(blocks)
	r.empty++
	return &blocks[len(blocks)-1]
}

// retain notes that the version of a revision is dropped, but stays linked for a snapshot.
func (r *revisionIndex) retain(revision uint64) { r.blockOf(revision).retained++ }

// release undoes retain.
func (r *revisionIndex) release(revision uint64) { r.blockOf(revision).retained-- }

// remove removes a revision whose version is unlinked, and returns the hash of its key.
func (r *revisionIndex) remove(revision uint64) (hash uint32) {
	b := r.blockOf(revision)
	hash = b.hash(revision).Swap(0)
	b.linked--
	if b.linked == 0 {
		r.noteEmpty()
	}
	return hash
}

// noteEmpty counts a block that has lost its last version, and removes such blocks if there are many.
func (r *revisionIndex) noteEmpty() {
	r.empty++
	blocks := r.all()
	if r.empty <= len(blocks)/8 { // copying the list for each block would take quadratic time
		return
	}
	left := make([]block, 0, len(blocks)-r.empty+1)
	for _, b := range blocks {
		if b.linked > 0 {
			left = append(left, b)
		}
	}
	r.set(left)
	r.empty = 0
}

// countAfter returns how many versions with a greater revision are kept. The lock is held.
func (r *revisionIndex) countAfter(revision uint64) (n int) {
	blocks := r.all()
	blocks = blocks[searchBlocks(blocks, revision/blockSize):]
	if len(blocks) > 0 && blocks[0].number == revision/blockSize {
		for later := revision + 1; later%blockSize != 0; later++ {
			if r.isKept(&blocks[0], later) {
				n++
			}
		}
		blocks = blocks[1:]
	}
	for _, b := range blocks {
		n += b.kept()
	}
	return n
}

// isKept reports whether a revision of a block has a kept version. It usually needs no lookup, which
// would copy a packed version. The lock is held.
func (r *revisionIndex) isKept(b *block, revision uint64) bool {
	return b.hash(revision).Load() != 0 && (b.retained == 0 || r.at(revision).IsKept())
}

// lastMissing returns the greatest revision with after < revision <= last whose version is not kept,
// or 0. The lock is held.
func (r *revisionIndex) lastMissing(after, last uint64) uint64 {
	blocks := r.all()
	for i := searchBlocks(blocks, last/blockSize); last > after; i-- {
		if i < 0 || i == len(blocks) || blocks[i].number != last/blockSize {
			return last
		}
		b := &blocks[i]
		lower := max(b.number*blockSize, after+1) - 1
		for ; last > lower && b.kept() < blockSize; last-- {
			if !r.isKept(b, last) {
				return last
			}
		}
		last = lower
	}
	return 0
}

// skipDropped advances a revision past the blocks that have only dropped versions, of which snapshots
// can retain many. The lock is held.
func (r *revisionIndex) skipDropped(revision uint64) uint64 {
	blocks := r.all()
	for _, b := range blocks[searchBlocks(blocks, (revision+1)/blockSize):] {
		revision = max(revision+1, b.number*blockSize) - 1
		if b.kept() > 0 {
			break
		}
	}
	return revision
}

// at returns the linked version of a revision, or nil.
func (r *revisionIndex) at(revision uint64) *Version { return r.next(revision-1, revision) }

// next returns the first linked version with after < revision <= last, or nil.
func (r *revisionIndex) next(after, last uint64) *Version {
	v, found, revision := r.search(after, last)
	if found.isPacked() {
		return found.copyUpTo(new(Version), revision)
	}
	return v
}

// search is next with the results of [hashTable.at], and the revision.
func (r *revisionIndex) search(after, last uint64) (*Version, place, uint64) {
	blocks, revision := r.all(), after+1
	for i := searchBlocks(blocks, revision/blockSize); i < len(blocks); i++ {
		b := &blocks[i]
		revision = max(revision, b.number*blockSize)
		for ; revision/blockSize == b.number; revision++ {
			if revision > last {
				return nil, place{}, 0
			}
			offset := revision % blockSize
			if offset%ReadAhead == 0 {
				r.prefetchSlots(b.hashes[offset : offset+ReadAhead])
			}
			if hash := b.hashes[offset].Load(); hash != 0 {
				if v, found := r.table.at(hash, revision); v != nil || found.isPacked() {
					return v, found, revision
				}
			}
		}
	}
	return nil, place{}, 0
}

// between yields the linked versions with after < revision <= last.
func (r *revisionIndex) between(after, last uint64) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		for v := r.next(after, last); v != nil && yield(v); {
			v = r.next(v.Revision, last)
		}
	}
}

// nextBatch is next for several versions. It fills a prefix of buffer with the linked versions with
// after < revision <= upTo, where upTo is greater than after and at most last. The batch can be
// empty before last is reached.
func (r *revisionIndex) nextBatch(buffer []*Version, copies *Copies, after, last uint64, selected *Selection) (batch []*Version, upTo uint64) {
	blocks := r.all()
	i := searchBlocks(blocks, (after+1)/blockSize)
	if i == len(blocks) || blocks[i].number*blockSize > last {
		return nil, last
	}
	b := &blocks[i]
	first := max(after+1, b.number*blockSize)
	upTo = min(last, first+uint64(len(buffer))-1, (b.number+1)*blockSize-1)
	hashes := b.hashes[first%blockSize : upTo%blockSize+1]
	r.prefetchSlots(hashes)
	batch = buffer[:0]
	for i := range hashes {
		hash, revision := hashes[i].Load(), first+uint64(i)
		if hash == 0 {
			continue
		}
		v, found := r.table.at(hash, revision)
		if found.isPacked() {
			v = copies.selected(found, revision, selected, len(hashes)-i)
		}
		if v != nil {
			batch = append(batch, v)
		}
	}
	return batch, upTo
}

// prefetchSlots loads the slots for hashes into the CPU cache (BenchmarkWatchStart). It also loads the
// records, which unlike versions do not lie in revision order.
func (r *revisionIndex) prefetchSlots(hashes []atomic.Uint32) {
	for i := range hashes {
		if hash := hashes[i].Load(); hash != 0 {
			r.table.prefetch(hash)
		}
	}
	if r.table.packed.Load() == nil {
		return
	}
	for i := range hashes {
		if hash := hashes[i].Load(); hash != 0 {
			r.table.prefetchLog(hash)
		}
	}
}

// prefetch loads the hash of a revision into the CPU cache, before a write removes it.
func (r *revisionIndex) prefetch(revision uint64) {
	blocks := r.all()
	if i := searchBlocks(blocks, revision/blockSize); i < len(blocks) {
		prefetch.Value(blocks[i].hash(revision))
	}
}

// searchBlocks returns the index of the first block whose number is not less than number.
func searchBlocks(blocks []block, number uint64) int {
	last := len(blocks) - 1
	if last >= 0 && number <= blocks[last].number { // usually no later block is missing
		guess := last - int(min(blocks[last].number-number, uint64(last)))
		if blocks[guess].number == number {
			return guess
		}
	}
	return sort.Search(len(blocks), func(i int) bool { return blocks[i].number >= number })
}
