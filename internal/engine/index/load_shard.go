package index

import (
	"math/bits"
	"slices"

	"github.com/revkv/kv/internal/base/prefetch"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

// A shardBuilder is the second phase of a [Loader]. It builds one shard after the other, and reuses its
// memory for them.
type shardBuilder struct {
	depth  int
	packed *packedLogs // nil if the index does not pack
	check  KeyCheck

	// The results of all shards so far.
	counts Counts
	rest   []*Version // the versions that were left out: see Loader.Finish
	err    error      // the last error of check

	// The working memory for the present shard.
	staged    *stagedShard
	logs      []stagedLog     // one for each key
	versions  []stagedVersion // one for each staged record
	byHash    []uint32        // a hash table of positions in logs, plus 1; 0 is a free slot
	history   []*Version      // the buffer of link
	spare     []byte          // the memory in which an earlier shard was staged: see swapSpare
	spareLogs spareLogs
}

// A stagedLog is the staged versions of one key, as a list from the newest to the oldest.
type stagedLog struct {
	hash       uint32
	first      uint32 // the offset of the first record, which has the key
	newest     uint32 // a position in shardBuilder.versions
	length     uint8
	flags      store.Operation // with which the key was last checked
	holdsValue bool            // a version has its value in memory, so the log cannot be packed
	hasRest    bool            // a version was left out, so all later ones are too
}

// A stagedVersion is an element of a stagedLog.
type stagedVersion struct {
	entry uint32 // the offset of its entry
	older uint32 // the position of the key's previous version; not valid in the oldest
}

// build returns the shard of some staged versions. It takes over their arena.
func (b *shardBuilder) build(s *stagedShard) *shard {
	b.staged = s
	areWhole := b.findLogs()
	keys := len(b.logs)
	p := &shard{slots: newSlots(slotsFor(keys)), used: keys, keys: keys}
	prefetch.Pages(p.slots)
	clear(p.slots) // otherwise a new page faults twice, because it is read first
	switch {
	case b.packed == nil: // all logs are linked, so the shard needs no arena
	case areWhole:
		p.arena = s.arena
		p.logs = b.packed
	default:
		p.arena = b.swapSpare()
		defer func() { clear(p.bytes[p.end:]) }() // or a key of another shard would outlive its shred
	}
	for i := range b.logs {
		log := &b.logs[i]
		slot := p.vacancy(log.hash)
		slot.hash = log.hash
		switch {
		case b.packed == nil || log.length > maxPacked || log.holdsValue:
			slot.newest.Store(b.link(log))
		case areWhole:
			slot.offset = log.first
		default:
			slot.offset = b.pack(log, &p.arena)
		}
		if b.entry(log.newest).op() != store.Put {
			b.counts.Markers++
		}
	}
	b.counts.Keys += keys
	return p
}

// swapSpare returns an empty arena for the packed logs of the present shard. The arena reuses the memory
// in which an earlier shard was staged, because new memory would cost page faults (BenchmarkRestart).
// The present shard's staged memory becomes the next spare.
func (b *shardBuilder) swapSpare() arena {
	bytes := b.spare
	if len(bytes) < b.staged.end {
		bytes = make([]byte, len(b.staged.bytes))
	}
	b.spare = b.staged.bytes
	return arena{bytes: bytes, long: new(longKeys), logs: b.packed, end: firstOffset}
}

func (b *shardBuilder) entry(version uint32) *entry {
	return (*entry)(b.staged.bytes[b.versions[version].entry:])
}

func (b *shardBuilder) keyOf(log *stagedLog) string {
	return b.staged.keyOf(b.staged.bytes[log.first:])
}

// findLogs prefetches prefetchStep bytes at a time, prefetchDistance bytes ahead.
const prefetchStep, prefetchDistance = 256, 1024

// findLogs groups the staged versions by key, and checks the keys. It reports whether the staged records
// can serve as the packed logs without a copy: each key has one version, and none holds its value.
func (b *shardBuilder) findLogs() (areWhole bool) {
	s := b.staged
	b.logs = b.logs[:0]
	b.versions = slices.Grow(b.versions[:0], s.versions)[:s.versions]
	b.byHash = append(b.byHash[:0], make([]uint32, 2<<bits.Len(uint(s.versions)))...)
	next, prefetchAt := uint32(firstOffset), uint32(0)
	for i := range b.versions {
		offset, r := next, record(s.bytes[next:])
		if offset >= prefetchAt {
			r[min(len(r), prefetchDistance):].prefetch(prefetchStep)
			prefetchAt = offset + prefetchStep
		}
		next += uint32(r.size())
		version := &b.versions[i]
		version.entry = next - entrySize

		key, e, data := s.keyOf(r), r.entry(0), s.valueAt(version.entry)
		log := b.logOf(key, uint32(e.since()), offset) // the hash: see stagedShard
		e.setSince(SinceOfLoaded)
		if log.length == 0 || e.flags() != log.flags {
			log.flags = e.flags()
			if err := b.check(key, log.flags, e.revision()); err != nil {
				b.err = err
			}
		}
		if log.hasRest || rule.Trimmed(b.depth, e.op(), int(log.length)) > 0 {
			log.hasRest = true
			b.rest = append(b.rest, newVersion(ownKey(key), e, data))
			continue
		}
		version.older, log.newest = log.newest, uint32(i)
		log.length++
		log.holdsValue = log.holdsValue || data != nil
		b.counts.Values++
		b.counts.Bytes += int64(len(key)) + int64(e.size())
	}
	return len(b.logs) == len(b.versions) && len(s.held) == 0
}

// logOf returns the log for the record at an offset, which is empty if its key is new.
func (b *shardBuilder) logOf(key string, hash, offset uint32) *stagedLog {
	for i := hash; ; i++ {
		position := &b.byHash[i&uint32(len(b.byHash)-1)]
		if *position == 0 {
			b.logs = append(b.logs, stagedLog{hash: hash, first: offset})
			*position = uint32(len(b.logs))
			return &b.logs[len(b.logs)-1]
		}
		if log := &b.logs[*position-1]; log.hash == hash && b.keyOf(log) == key {
			return log
		}
	}
}

// pack adds the record of a log to an arena, and returns its offset.
func (b *shardBuilder) pack(log *stagedLog, to *arena) uint32 {
	r, offset := to.add(b.keyOf(log), int(log.length))
	version := log.newest
	for entries := r.entries(); len(entries) >= entrySize; entries = entries[entrySize:] {
		e := *b.entry(version) // a direct copy would call memmove
		*(*entry)(entries) = e
		version = b.versions[version].older
	}
	return offset
}

// link makes linked versions of a log, and returns the newest.
func (b *shardBuilder) link(log *stagedLog) *Version {
	key, version := ownKey(b.keyOf(log)), log.newest
	b.history = b.history[:0]
	for range log.length {
		data := b.staged.valueAt(b.versions[version].entry)
		b.history = append(b.history, newVersion(key, b.entry(version), data))
		version = b.versions[version].older
	}
	linked := b.spareLogs.take()
	for _, v := range slices.Backward(b.history) {
		v.setOlder(linked.newest.Load())
		linked.push(v)
	}
	return linked.newest.Load()
}
