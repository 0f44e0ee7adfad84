package index

import (
	"iter"
	"runtime"
	"slices"
	"sync"

	"github.com/revkv/kv/internal/base/atonce"
	"github.com/revkv/kv/internal/base/prefetch"
)

// The first ordered read of an index that packs does not wait until all keys are sorted
// (BenchmarkFirstList). It does the first half of a sample sort: a sample of the keys divides them into
// intervals, and the keys of each shard are dealt to one pile for each interval. Each pile is an item
// of the B-tree.
//
//	shards    {h b} {k d a} {e g}
//	piles     {b d a} {h k e g}       divided at e
//	strips    [a b d] [e g h] [k]
//
// A goroutine then sorts one pile after the other, in the CPU cache, and replaces its item by those
// of its strips: see strips.go. Whoever reaches a pile sooner sorts it. No sort holds the lock.

// usualPile is how many keys a pile has on average. They are sorted in about half a millisecond.
const usualPile = 2048

// A pile has the keys of an interval, at least one. A tree and its clones share it.
type pile struct {
	first string // the key of its item

	// Before the sort, arrays holds the keys in any order, and they can point into arenas. After
	// the sort, each array holds the keys of one strip.
	arrays       [][]string
	hasArenaKeys bool // then the sort must copy them; otherwise each key is a Version.Key
	once         sync.Once
}

// dealToPiles builds a tree of unsorted piles from the keys that the snapshot sees. keys is an
// estimate of their number.
func (s *Snapshot) dealToPiles(kind treeKind, keys int, logs *packedLogs) tree {
	d := newDivider(s.sample(kind, max(keys/usualPile, s.index.policy.piles)*samplesPerPile))
	piles := make([]*pile, len(d.firsts))
	for i, first := range d.firsts {
		piles[i] = &pile{first: first}
	}
	var mu sync.Mutex // guards the piles
	atonce.Compute(tableShards, keys/keysPerHelper, func(shards iter.Seq[int]) {
		dealt, hasArenaKeys := s.deal(shards, kind, d)
		mu.Lock()
		defer mu.Unlock()
		for i, arrays := range dealt {
			piles[i].arrays = append(piles[i].arrays, arrays...)
			piles[i].hasArenaKeys = piles[i].hasArenaKeys || hasArenaKeys
		}
	})

	t := tree{newLogTree(), &stripTree{log: &logs.log}}
	piles = slices.DeleteFunc(piles, func(p *pile) bool { return len(p.arrays) == 0 })
	for _, p := range piles {
		t.add(p.first, &strip{pile: p})
	}
	t.strips.piles.Store(int32(len(piles)))
	if len(piles) == 1 { // it is not worth a goroutine
		t.cut(piles[0])
	}
	return t
}

// deal distributes the keys of some shards among the piles. The result is indexed by pile, and has
// that pile's keys in arrays of up to maxStrip. It reports whether any of them points into an
// arena.
func (s *Snapshot) deal(shards iter.Seq[int], kind treeKind, d *divider) (full [][][]string, hasArenaKeys bool) {
	full, last := make([][][]string, len(d.firsts)), make([][]string, len(d.firsts))
	var piles [ReadAhead]int
	for shard := range shards {
		inArena := s.keysOfShard(shard, kind, func(keys []string) {
			d.divide(keys, &piles)
			for i, key := range keys {
				array := &last[piles[i]]
				if len(*array) == cap(*array) {
					if *array != nil {
						full[piles[i]] = append(full[piles[i]], *array)
					}
					*array = make([]string, 0, maxStrip)
				}
				*array = append(*array, key)
			}
		})
		hasArenaKeys = hasArenaKeys || inArena
	}
	for i, array := range last {
		if array != nil {
			full[i] = append(full[i], array)
		}
	}
	return full, hasArenaKeys
}

// keysOfShard calls visit with the keys of a shard that belong in the given tree in this snapshot,
// up to ReadAhead at a time. It reports whether any of the strings points into the arena.
func (s *Snapshot) keysOfShard(shard int, kind treeKind, visit func(keys []string)) (inArena bool) {
	p := s.index.table.shards[shard].Load()
	if p == nil {
		return false
	}
	var offsets [ReadAhead]uint32
	keys := make([]string, 0, ReadAhead)
	for slots := range slices.Chunk(p.slots, ReadAhead) {
		keys = keys[:0]
		records := 0
		for i := range slots {
			newest, offset := slots[i].read()
			offsets[records] = offset
			records += int((uint64(offset) + 1<<32 - 1) >> 32) // if it is not 0; a branch would be unpredictable
			if newest != nil && newest != tombstone && treeOf(s.At(newest, s.revision)) == kind {
				keys = append(keys, newest.Key)
			}
		}
		for _, offset := range offsets[:records] {
			record(p.bytes[offset:]).prefetch(usualRecord)
		}
		for _, offset := range offsets[:records] {
			r := record(p.bytes[offset:])
			if i, ok := r.upTo(s.revision); ok && treeOfOp(r.entry(i).op()) == kind {
				keys = append(keys, p.keyOf(r))
				inArena = true
			}
		}
		visit(keys)
	}
	return inArena
}

// sample returns n keys of a tree, sorted, or all if it has fewer. It takes the first in the order
// of the hash table, which is as good as random.
func (s *Snapshot) sample(kind treeKind, n int) (sample []string) {
	for shard := 0; shard < tableShards && len(sample) < n; shard++ {
		s.keysOfShard(shard, kind, func(keys []string) { sample = append(sample, keys...) })
	}
	sample = sample[:min(len(sample), n)]
	slices.Sort(sample)
	return sample
}

// A pileSorter is the memory for the sort of a pile.
type pileSorter struct {
	keys []item
	sorter
}

var pileSorters = sync.Pool{New: func() any { return new(pileSorter) }}

// strips returns the keys of the pile in order, cut into strips. The caller must not change them.
func (p *pile) strips() [][]string {
	p.once.Do(p.sort)
	return p.arrays
}

// sort sorts the keys, and splits them into strips. If the pile has keys in arenas, it also copies
// the short keys, so that the tree keeps no arena from being collected, and its keys are adjacent
// in memory, where scans and the collector read them faster.
func (p *pile) sort() {
	s := pileSorters.Get().(*pileSorter)
	defer pileSorters.Put(s)
	s.keys = s.keys[:0]
	for _, array := range p.arrays {
		for _, key := range array {
			prefetch.String(key)
			s.keys = append(s.keys, item{key: key})
		}
	}
	strips := make([][]string, 0, len(p.arrays))
	for positions := range slices.Chunk(s.order(s.keys), maxStrip) {
		array := p.arrays[len(strips)][:maxStrip]
		for i, position := range positions {
			array[i] = s.keys[position].key
			if p.hasArenaKeys {
				array[i] = ownKey(array[i])
			}
		}
		clear(array[len(positions):])
		strips = append(strips, array[:len(positions)])
	}
	p.arrays = strips
	clear(s.keys)
}

// cut replaces the item of a pile by those of its strips, if the tree still has it.
func (t tree) cut(p *pile) {
	if it, ok := logsOf(t).Get(item{key: p.first}); !ok || stripOf(it).pile != p {
		return
	}
	t.strips.piles.Add(-1)
	for i, keys := range p.strips() {
		first := keys[0]
		if i == 0 {
			first = p.first
		}
		t.add(first, &strip{keys: keys})
	}
}

// startCutting starts the goroutine that sorts the piles of a new tree and replaces them by strips.
// It is called before that tree becomes the current one. The lock is held.
func (x *Index) startCutting(kind treeKind, t tree) {
	o := &x.ordered[kind]
	o.piles = nil
	if !t.hasPiles() {
		return
	}
	logsOf(t).Ascend(func(it item) bool {
		if p := stripOf(it).pile; p != nil {
			o.piles = append(o.piles, p)
		}
		return true
	})
	go x.cutPiles(kind)
}

// cutPiles cuts the piles of the current tree, until it has none left or is discarded. It begins with
// the last, because most listings begin with the first. It takes the lock, and can run concurrently.
func (x *Index) cutPiles(kind treeKind) {
	o := &x.ordered[kind]
	for {
		x.mu.Lock()
		last := o.lastPile()
		x.mu.Unlock()
		if last == nil {
			return
		}
		last.strips() // before merges have to wait
		x.cutLastPile(o, last)
		runtime.Gosched() // calls of the program come first
	}
}

// lastPile returns the next pile to cut, or nil. The lock is held.
func (o *orderedKeys) lastPile() *pile {
	if len(o.piles) == 0 {
		return nil
	}
	return o.piles[len(o.piles)-1]
}

// cutLastPile cuts the last of o.piles, if that is still p. The pile is sorted, so this holds the lock
// only for a few dozen insertions. No snapshot can acquire the tree meanwhile, so a tree without users
// is changed in place.
func (x *Index) cutLastPile(o *orderedKeys, p *pile) {
	o.merging.Lock()
	defer o.merging.Unlock()
	x.mu.Lock()
	defer x.mu.Unlock()
	if o.lastPile() != p { // another call was faster, or the tree was discarded; a new one need not have strips
		return
	}
	if o.current.users.Load() > 0 {
		o.current = &sharedTree{tree: cloneTree(o.current.tree)}
	}
	o.current.cut(p)
	o.piles = slices.Delete(o.piles, len(o.piles)-1, len(o.piles))
}
