package archive

import (
	"bytes"
	"encoding/binary"
	"hash/maphash"
)

// sequences is a sparse bit set.
type sequences map[uint64]uint64

func (s sequences) add(sequence uint64)      { s[sequence/64] |= 1 << (sequence % 64) }
func (s sequences) has(sequence uint64) bool { return s[sequence/64]>>(sequence%64)&1 == 1 }

// A subjectSum identifies the subjects of some messages, in any order.
type subjectSum struct{ messages, hashes uint64 }

var subjectSeed = maphash.MakeSeed()

func (s *subjectSum) add(hash, messages uint64) {
	s.messages += messages
	s.hashes += hash * messages
}

// An index is the content of index.db.
type index struct {
	messages  uint64
	deepest   uint64 // the greatest number of messages of a subject
	subjects  subjectSum
	counts    subjectCounts // nil unless they are requested
	last      uint64
	blocks    map[int]span
	deleted   sequences
	lastBlock int
	lastSum   []byte // of the last record in the last block
}

// A span describes a block.
type span struct {
	first, last uint64 // sequences
	deleted     uint64 // the number of deleted messages between them
	firstTime   int64
	hasTTLs     bool
}

// messages returns the number of live messages.
func (s span) messages() uint64 {
	if s.first == 0 || s.last < s.first {
		return 0
	}
	length := s.last - s.first + 1
	return length - min(s.deleted, length)
}

// endsWith reports whether nothing was appended since the index was written. b is the last block,
// read to its end, or nil if there is none.
func (x *index) endsWith(b *block) bool {
	return b == nil || x.lastBlock == b.number && bytes.Equal(x.lastSum, b.sum[:])
}

func (x *index) isLive(block int, sequence uint64) bool {
	s, ok := x.blocks[block]
	return ok && s.first <= sequence && sequence <= s.last && !x.deleted.has(sequence)
}

// parseIndex parses index.db. It returns nil if the index is corrupt or has an unknown version; a
// server ignores it then too.
func parseIndex(stream string, encoded []byte, withCounts bool) *index {
	const (
		indexMagic = 11
		maxVersion = 4
	)
	end := len(encoded) - checksumSize
	if end < 2 || encoded[0] != indexMagic || encoded[1] < 1 || encoded[1] > maxVersion {
		return nil
	}
	if !bytes.Equal(checksumOf(stream, encoded[:end]), encoded[end:]) {
		return nil
	}
	version := encoded[1]
	d := &decoder{buf: encoded[2:end]}
	x := &index{blocks: map[int]span{}, deleted: sequences{}}
	if withCounts {
		x.counts = subjectCounts{}
	}
	x.messages = d.number()
	d.skip(2) // bytes, first sequence
	firstTime := d.signed()
	x.last = d.number()
	d.skip(1)
	for n := d.number(); n > 0 && !d.invalid; n-- { // subjects
		subject := maphash.Bytes(subjectSeed, d.bytes(d.number()))
		messages := d.number()
		x.subjects.add(subject, messages)
		if withCounts {
			x.counts[subject] = int64(messages)
		}
		x.deepest = max(x.deepest, messages)
		if messages > 1 || version >= 4 {
			d.skip(1)
		}
		d.skip(1)
	}
	for n := d.number(); n > 0 && !d.invalid; n-- {
		block := int(d.number())
		d.skip(1) // bytes
		s := span{first: d.number()}
		s.firstTime = firstTime + d.signed()
		s.last = d.number()
		d.skip(1)
		s.deleted = d.number()
		if version >= 2 {
			s.hasTTLs = d.number() > 0
		}
		if version >= 3 {
			d.skip(1) // schedules
		}
		if s.deleted > 0 {
			d.set(x.deleted)
		}
		x.blocks[block] = s
	}
	x.lastBlock = int(d.number())
	x.lastSum = d.bytes(checksumSize)
	if d.invalid {
		return nil
	}
	return x
}

// parseBlockIndex parses the index of a block, and adds its deleted messages to a set. ok is false
// if the index is corrupt; a server ignores it then too.
func parseBlockIndex(encoded []byte, deleted sequences) (s span, ok bool) {
	d := &decoder{buf: encoded}
	front := d.bytes(2)
	if front == nil || front[0] != setMagic || front[1] != 1 {
		return s, false
	}
	d.skip(2) // messages, bytes
	s.first = d.number()
	d.skip(1)
	s.last = d.number()
	d.skip(1)
	n := d.number()
	d.bytes(checksumSize) // of the last record
	for ; n > 0 && !d.invalid; n-- {
		if sequence := s.first + d.number(); !d.invalid {
			deleted.add(sequence)
		}
	}
	return s, !d.invalid
}

const setMagic = 22

// A decoder consumes values from buf. After an invalid value it returns zeros.
type decoder struct {
	buf     []byte
	invalid bool
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.buf)) {
		d.buf = nil
		d.invalid = true
		return nil
	}
	b := d.buf[:n]
	d.buf = d.buf[n:]
	return b
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.buf)
	if n <= 0 {
		d.buf = nil
		d.invalid = true
		return 0
	}
	d.buf = d.buf[n:]
	return v
}

// signed decodes a number in zigzag encoding.
func (d *decoder) signed() int64 {
	n := d.number()
	return int64(n>>1) ^ -int64(n&1)
}

// skip skips numbers, signed or not.
func (d *decoder) skip(n int) {
	for range n {
		d.number()
	}
}

func (d *decoder) word() uint64 {
	if b := d.bytes(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// set decodes a set of sequences and adds it to bits. The set consists of tree nodes, each with a
// base sequence and a bitmap.
func (d *decoder) set(bits sequences) {
	front := d.bytes(10) // magic, version, and the numbers of nodes and sequences
	if front == nil || front[0] != setMagic || front[1] < 1 || front[1] > 2 {
		d.invalid = true
		return
	}
	words := 32 // in a bitmap
	if version := front[1]; version == 1 {
		words = 64
	}
	for n := binary.LittleEndian.Uint32(front[2:]); n > 0 && !d.invalid; n-- {
		first := d.word()
		for i := range words {
			if word := d.word(); word != 0 {
				bits[first/64+uint64(i)] |= word
			}
		}
		d.bytes(2) // the height of the node
	}
}
