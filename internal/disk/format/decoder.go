package format

// A decoder consumes values from the front of buf. After an invalid value it returns only zeros.
type decoder struct {
	buf     []byte
	invalid bool
}

func (d *decoder) fail() {
	d.buf = nil
	d.invalid = true
}

func (d *decoder) uvarint() uint64 {
	v, next := uvarintAt(d.buf, 0)
	if next == badOffset {
		d.fail()
		return 0
	}
	d.buf = d.buf[next:]
	return v
}

func (d *decoder) varint() int64 { return signed(d.uvarint()) }

// badOffset is the offset after an invalid varint.
const badOffset = -1

// uvarintAt decodes the varint at an offset, and returns the offset after it. No varint at badOffset
// is valid, so a caller checks once, after its last varint. A varint with more bytes than it needs
// is invalid, because the length of a record is computed from its fields.
//
// Records and indexes are mostly varints, so it must stay short enough to be inlined
// (BenchmarkOpen, BenchmarkFileGet).
func uvarintAt(buf []byte, at int) (v uint64, next int) {
	const lastShift = 63 // of the tenth byte, which has room for one bit
	for shift := uint(0); uint(at) < uint(len(buf)) && shift <= lastShift; shift += 7 {
		b := uint64(buf[at])
		at++
		v |= (b & 0x7f) << shift
		if b < 0x80 {
			if shift > 0 && (b == 0 || shift == lastShift && b > 1) { // padding, or overflow
				break
			}
			return v, at
		}
	}
	return 0, badOffset
}

// signed returns the number that binary.AppendVarint has encoded as v.
func signed(v uint64) int64 { return int64(v>>1) ^ -int64(v&1) }

// revisions decodes a list of revisions. Each has at least one byte, which bounds the length of the
// list.
func (d *decoder) revisions() []uint64 {
	n := d.uvarint()
	if n > uint64(len(d.buf)) {
		d.fail()
		return nil
	}
	revisions := make([]uint64, n)
	last := uint64(0)
	for i := range revisions {
		last += uint64(d.varint())
		revisions[i] = last
	}
	return revisions
}
