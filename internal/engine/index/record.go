package index

import (
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"github.com/revkv/kv/internal/base/prefetch"
	"github.com/revkv/kv/store"
)

// A record is a revision log as bytes, without pointers: see packed.go. The slice can continue after
// its end.
//
//	number of versions (1) | length of the key (2) | key | versions, newest first
type record []byte

// An entry is a version in a record.
//
//	revision (8) | created (8) | deadline (8) | since (8) | size (4) | op | flags | traits
type entry [entrySize]byte

const (
	recordHead  = 3
	entrySize   = 39
	usualRecord = 80 // bytes up to the end of the first entry, for most keys
)

func recordSize(key string, versions int) int { return recordHead + len(key) + versions*entrySize }

func (r record) versions() int  { return int(r[0]) }
func (r record) keyLength() int { return int(binary.LittleEndian.Uint16(r[1:])) }
func (r record) size() int      { return recordHead + r.keyLength() + r.versions()*entrySize }

// key returns a string that keeps the whole arena alive, so it must not leave the package.
func (r record) key() string { return unsafe.String(&r[recordHead], r.keyLength()) }

func (r record) entry(i int) *entry { return (*entry)(r[recordHead+r.keyLength()+i*entrySize:]) }

func (r record) entries() []byte { return r[recordHead+r.keyLength() : r.size()] }

// prefetch loads the first bytes of the record into the CPU cache.
func (r record) prefetch(bytes int) { prefetch.Slice(r[:min(len(r), bytes)]) }

// upTo returns the position of the newest version up to a revision, and whether there is one.
func (r record) upTo(revision uint64) (i int, ok bool) {
	for i := range r.versions() {
		if r.entry(i).revision() <= revision {
			return i, true
		}
	}
	return 0, false
}

// has reports whether the record has a revision.
func (r record) has(revision uint64) bool {
	i, ok := r.upTo(revision)
	return ok && r.entry(i).revision() == revision
}

// begin writes everything except the entries.
func (r record) begin(key string, versions int) {
	r[0] = uint8(versions)
	binary.LittleEndian.PutUint16(r[1:], uint16(len(key)))
	copy(r[recordHead:], key)
}

func (e *entry) revision() uint64    { return binary.LittleEndian.Uint64(e[:]) }
func (e *entry) op() store.Operation { return store.Operation(e[36]) }

func (e *entry) encode(v *Version) {
	binary.LittleEndian.PutUint64(e[0:], v.Revision)
	binary.LittleEndian.PutUint64(e[8:], uint64(v.Created))
	binary.LittleEndian.PutUint64(e[16:], uint64(v.Deadline))
	binary.LittleEndian.PutUint64(e[24:], v.Since)
	binary.LittleEndian.PutUint32(e[32:], v.Size)
	e[36], e[37], e[38] = byte(v.Op), byte(v.Flags), byte(v.Traits)
}

// decode sets the exported fields of v, except for its key.
func (e *entry) decode(v *Version) {
	v.Revision = e.revision()
	v.Created = int64(binary.LittleEndian.Uint64(e[8:]))
	v.Deadline = int64(binary.LittleEndian.Uint64(e[16:]))
	v.Since = binary.LittleEndian.Uint64(e[24:])
	v.Size = binary.LittleEndian.Uint32(e[32:])
	v.Op, v.Flags, v.Traits = e.op(), store.Operation(e[37]), Traits(e[38])
}

// An arena holds the records of one shard of the hash table. After the load, each of its bytes is
// written once. A full arena is copied without its garbage, and the collector frees the old one after
// its last reader. So readers need no lock.
type arena struct {
	bytes []byte      // nil if the shard has no records
	logs  *packedLogs // to which the records belong

	end     int // the offset of the next record
	garbage int // the bytes before end that belong to no record of a slot
}

const (
	firstOffset = 1       // of a record, because 0 means none
	maxArena    = 1 << 30 // bytes of live records, so that an offset fits 31 bits
)

func newArena(logs *packedLogs, size int) arena {
	return arena{bytes: make([]byte, firstOffset+size), logs: logs, end: firstOffset}
}

// live returns the bytes of the records that are not garbage.
func (a *arena) live() int { return max(a.end-firstOffset, 0) - a.garbage }

func (a *arena) fits(size int) bool { return a.end+size <= len(a.bytes) }

// allocate returns the place of a new record that fits.
func (a *arena) allocate(size int) (r record, offset uint32) {
	start := a.end
	a.end += size
	return a.bytes[start:a.end], uint32(start)
}

// growInPlace gives a record an unset newest entry if spare room follows it, and reports whether it
// has. That room is zero, which the first byte of a record never is.
func (a *arena) growInPlace(offset uint32) bool {
	r := record(a.bytes[offset:a.end])
	if r.size() == len(r) || r[r.size()] != 0 {
		return false
	}
	r[0]++
	copy(r.entries()[entrySize:], r.entries())
	a.garbage -= entrySize
	return true
}

// compact replaces a shard by one whose arena has no garbage, and room for at least so many more
// bytes. The slots are copied too, because a reader must not pair a new offset with the old arena.
// The spare room makes both copies take constant time for each record.
func compact(at *atomic.Pointer[shard], logs *packedLogs, more int) *shard {
	old := at.Load()
	p := &shard{slots: newSlots(len(old.slots)), used: old.used, keys: old.keys}
	copy(p.slots, old.slots)
	if needed := old.live() + more; needed > 0 {
		p.arena = newArena(logs, needed+max(needed/2, p.slotBytes()))
	}
	for i := range p.slots {
		s := &p.slots[i]
		if _, offset := s.read(); offset != 0 {
			r := record(old.bytes[offset:])
			moved, offset := p.allocate(r.size())
			copy(moved, r)
			s.offset = offset
		}
	}
	at.Store(p)
	return p
}

// shrinkArena compacts a shard, which can be nil, if its arena is much larger than its records.
func shrinkArena(at *atomic.Pointer[shard]) {
	if p := at.Load(); p != nil && len(p.bytes) > 2*(p.live()+p.slotBytes()) {
		compact(at, p.logs, 0)
	}
}
