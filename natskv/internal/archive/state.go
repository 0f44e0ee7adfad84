package archive

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Blocks still have messages that were deleted. From 2.10 on, an index says which ones are left. If the stream has
// changed during the backup, the index does not fit the blocks, and a server ignores it too. Then the blocks tell what
// has happened, in order: they also have tombstones. Before 2.10, an index of each block has what the tombstones have.

// survey finds out which messages are left.
func (r *Reader) survey(in *input) error {
	var x *index
	h := history{kept: map[string][]uint64{}, deleted: sequences{}, first: map[int]uint64{}}
	readIndex := func(name string, text []byte) {
		if name == indexName {
			x = parseIndex(r.stream.Name, text)
		} else if s, ok := parseBlockIndex(text, h.deleted); ok {
			block, _ := blockNumber(name, ".idx")
			h.first[block], r.last = s.first, max(r.last, s.last)
		}
	}
	err := r.walk(in, readIndex, func(rec *record) error {
		r.last = max(r.last, rec.Sequence)
		h.add(rec, r.stream.Depth)
		return nil
	})
	if x != nil && (r.block == nil || x.fits(r.block)) {
		r.last, r.left = max(r.last, x.last), x.left
	} else {
		r.left = h.left()
	}
	return err
}

// sequences is a set, with a bit for each of 64 sequences.
type sequences map[uint64]uint64

func (s sequences) add(sequence uint64)      { s[sequence/64] |= 1 << (sequence % 64) }
func (s sequences) has(sequence uint64) bool { return s[sequence/64]>>(sequence%64)&1 == 1 }

// A history repeats what a stream has done.
type history struct {
	kept    map[string][]uint64 // by subject
	deleted sequences
	first   map[int]uint64 // the first sequence that is left in a block, if it has an index
}

// add adds a record of a stream that keeps depth messages of a subject.
func (h *history) add(r *record, depth int) {
	switch {
	case r.tombstone:
		h.deleted.add(r.Sequence)
	case !r.erased && r.Sequence >= h.first[r.block]:
		kept := slices.DeleteFunc(h.kept[r.Subject], h.deleted.has)
		if bytes.Contains(r.Header, []byte("\r\nNats-Rollup: sub\r\n")) {
			kept = kept[:0]
		}
		if kept = append(kept, r.Sequence); depth > 0 && len(kept) > depth {
			kept = slices.Delete(kept, 0, 1)
		}
		h.kept[r.Subject] = kept
	}
}

// left returns a function that reports whether a message is left.
func (h *history) left() func(block int, sequence uint64) bool {
	all := sequences{}
	for _, kept := range h.kept {
		for _, sequence := range slices.DeleteFunc(kept, h.deleted.has) {
			all.add(sequence)
		}
	}
	return func(_ int, sequence uint64) bool { return all.has(sequence) }
}

// An index is what index.db says.
type index struct {
	last      uint64
	blocks    map[int]span
	deleted   sequences
	lastBlock int
	lastSum   []byte // of the last record in the last block
}

// A span has the first and the last sequence of a block.
type span struct{ first, last uint64 }

// fits reports whether the index was written for these blocks. b is the last one, and was read.
func (x *index) fits(b *block) bool {
	return x.lastBlock == b.number && bytes.Equal(x.lastSum, b.sum[:])
}

func (x *index) left(block int, sequence uint64) bool {
	s, ok := x.blocks[block]
	return ok && s.first <= sequence && sequence <= s.last && !x.deleted.has(sequence)
}

// parseIndex parses an index. It returns nil if it is damaged or has an unknown version: a server ignores it then.
func parseIndex(stream string, text []byte) *index {
	const (
		indexMagic = 11
		newest     = 4
	)
	end := len(text) - recordSum
	if end < 2 || text[0] != indexMagic || text[1] < 1 || text[1] > newest {
		return nil
	}
	h := hashFor(stream)
	_, _ = h.Write(text[:end]) // a hash never fails
	if !bytes.Equal(h.Sum(nil), text[end:]) {
		return nil
	}
	version, d := text[1], &decoder{buf: text[2:end]}
	x := &index{blocks: map[int]span{}, deleted: sequences{}}
	d.skip(4) // messages, bytes, first sequence, its time
	x.last = d.number()
	d.skip(1)
	for n := d.number(); n > 0 && !d.bad; n-- { // subjects
		d.bytes(d.number())
		if messages := d.number(); messages > 1 || version >= 4 {
			d.skip(1)
		}
		d.skip(1)
	}
	for n := d.number(); n > 0 && !d.bad; n-- {
		block := int(d.number())
		d.skip(1) // bytes
		s := span{first: d.number()}
		d.skip(1)
		s.last = d.number()
		d.skip(1)
		deleted := d.number()
		d.skip(min(int(version)-1, 2)) // TTLs, schedules
		if deleted > 0 {
			d.set(x.deleted)
		}
		x.blocks[block] = s
	}
	x.lastBlock, x.lastSum = int(d.number()), d.bytes(recordSum)
	if d.bad {
		return nil
	}
	return x
}

// parseBlockIndex parses the index of a block, and adds the deleted messages to a set. ok is false if it is damaged: a
// server ignores it then.
func parseBlockIndex(text []byte, deleted sequences) (s span, ok bool) {
	d := &decoder{buf: text}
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
	d.bytes(recordSum) // of the last record
	for ; n > 0 && !d.bad; n-- {
		if sequence := s.first + d.number(); !d.bad {
			deleted.add(sequence)
		}
	}
	return s, !d.bad
}

const setMagic = 22

// A decoder reads values from the front of buf. After an invalid value it is bad and returns zeros.
type decoder struct {
	buf []byte
	bad bool
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.buf)) {
		d.buf, d.bad = nil, true
		return nil
	}
	b := d.buf[:n]
	d.buf = d.buf[n:]
	return b
}

func (d *decoder) number() uint64 {
	v, n := binary.Uvarint(d.buf)
	d.bytes(uint64(n)) // a negative number is too many
	d.bad = d.bad || n == 0
	return v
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

// set reads a set of sequences and adds it to bits. It consists of nodes with a first sequence and a bit for each that
// follows.
func (d *decoder) set(bits sequences) {
	front := d.bytes(10) // magic, version, and the numbers of nodes and sequences
	if front == nil || front[0] != setMagic || front[1] < 1 || front[1] > 2 {
		d.bad = true
		return
	}
	words := map[byte]int{1: 64, 2: 32}[front[1]]
	for n := binary.LittleEndian.Uint32(front[2:]); n > 0 && !d.bad; n-- {
		first := d.word()
		for i := range words {
			if word := d.word(); word != 0 {
				bits[first/64+uint64(i)] |= word
			}
		}
		d.bytes(2) // the height of the node
	}
}
