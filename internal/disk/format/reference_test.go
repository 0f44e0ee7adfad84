package format

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// The decoders of records and indexes are written for speed. These tests compare them with plain
// ones on top of package binary.

// A referenceDecoder consumes values from the front of buf. After an invalid value it returns only
// zeros.
type referenceDecoder struct {
	buf     []byte
	invalid bool
}

func (d *referenceDecoder) fail() { *d = referenceDecoder{invalid: true} }

func (d *referenceDecoder) bytes(n uint64) []byte {
	if n > uint64(len(d.buf)) {
		d.fail()
		return nil
	}
	b := d.buf[:n]
	d.buf = d.buf[n:]
	return b
}

func (d *referenceDecoder) byte() byte {
	if b := d.bytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *referenceDecoder) uint64() uint64 {
	if b := d.bytes(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *referenceDecoder) uvarint() uint64 {
	v, n := binary.Uvarint(d.buf)
	d.skip(n, len(binary.AppendUvarint(nil, v)))
	return v
}

func (d *referenceDecoder) varint() int64 {
	v, n := binary.Varint(d.buf)
	d.skip(n, len(binary.AppendVarint(nil, v)))
	return v
}

// skip consumes a varint of n bytes, which must be its shortest encoding.
func (d *referenceDecoder) skip(n, shortest int) {
	if n != shortest {
		d.fail()
		return
	}
	d.buf = d.buf[n:]
}

func (d *referenceDecoder) revisions() (revisions []uint64) {
	var last uint64
	for n := d.uvarint(); n > 0 && !d.invalid; n-- {
		last += uint64(d.varint())
		revisions = append(revisions, last)
	}
	return revisions
}

// referenceRecord is Entry.parse.
func referenceRecord(buf []byte) (e Entry, stored []byte, length int, err error) {
	d := referenceDecoder{buf: buf}
	checksum := d.bytes(checksumLen)
	op := d.byte()
	e.Operation = store.Operation(op &^ formatFlags)
	e.Created = int64(d.uint64())
	if op&flagDeadline != 0 {
		e.Deadline = int64(d.uint64())
		if e.Deadline == 0 {
			d.fail()
		}
	}
	e.Revision = d.uvarint()
	keyLen := d.uvarint()
	valueLen := d.uvarint()
	e.Key = string(d.bytes(keyLen))
	stored = d.bytes(valueLen)
	if d.invalid || !e.valid() {
		return e, nil, 0, errRecord
	}
	length = len(buf) - len(d.buf)
	want := binary.LittleEndian.Uint32(checksum)
	if got := crc32.Checksum(buf[checksumLen:length], castagnoli); got != want {
		return e, nil, 0, fmt.Errorf("expected a record with checksum %08x, found %08x", want, got)
	}
	e.ValueSize = len(stored)
	if op&flagCompressed != 0 {
		size, err := compression.Len(stored)
		if err != nil || !e.markCompressed(uint64(size)) {
			return e, nil, 0, errRecord
		}
	}
	return e, stored, length, nil
}

// referenceIndex returns the entries of an index up to an invalid one, and its tombstones.
func referenceIndex(body []byte, limit int64) (entries []Entry, trimmed []uint64, ok bool) {
	d := referenceDecoder{buf: body}
	count := d.uvarint()
	if count > uint64(len(d.buf)/minEntry) {
		return nil, nil, false
	}
	var last Entry
	var end int64
	for range count {
		var e Entry
		op := d.byte()
		e.Operation = store.Operation(op &^ formatFlags)
		e.Revision = last.Revision + d.uvarint()
		e.Created = last.Created + d.varint()
		if op&flagDeadline != 0 {
			e.Deadline = e.Created + d.varint()
			if e.Deadline == 0 {
				d.fail()
			}
		}
		gap := d.uvarint()
		keyLen := d.uvarint()
		valueLen := d.uvarint()
		e.ValueSize = int(valueLen)
		if op&flagCompressed != 0 && !e.markCompressed(d.uvarint()) {
			d.fail()
		}
		e.Key = string(d.bytes(keyLen))
		e.Offset = end + int64(gap)
		end = e.Offset + e.Size()
		fits := gap <= uint64(limit) && valueLen <= MaxFrame && end <= limit
		if d.invalid || !e.valid() || e.Revision <= last.Revision || !fits {
			return entries, nil, false
		}
		entries = append(entries, e)
		last = e
	}
	trimmed = d.revisions()
	return entries, trimmed, !d.invalid && len(d.buf) == 0
}

// compareRecord reports whether both decoders accept a record.
func compareRecord(t *testing.T, buf []byte) bool {
	want, wantStored, wantLength, wantErr := referenceRecord(buf)
	var got Entry
	stored, length, err := got.parse(buf)
	require.Equal(t, wantErr, err, "%x", buf)
	if err != nil {
		return false
	}
	require.Equal(t, want, got, "%x", buf)
	require.Equal(t, wantStored, stored, "%x", buf)
	require.Equal(t, wantLength, length, "%x", buf)
	require.EqualValues(t, length, got.Size(), "%x", buf)
	return true
}

// compareIndex reports whether both decoders accept an index.
func compareIndex(t *testing.T, body []byte, limit int64) bool {
	want, wantTrimmed, ok := referenceIndex(body, limit)
	var got []Entry
	trimmed, err := newIndex("file", body, limit).Each(func(e *Entry) error {
		got = append(got, *e)
		e.Value = body // must not reach the next entry
		return nil
	})
	require.Equal(t, ok, err == nil, "%x", body)
	require.Equal(t, want, got, "%x", body)
	require.True(t, !ok || slices.Equal(wantTrimmed, trimmed), "%x", body)
	return ok
}

// sampleRecords returns valid records with varints of many lengths.
func sampleRecords() []store.Record {
	return []store.Record{
		{Revision: 1, Operation: store.Put},
		{Revision: 127, Operation: store.Put, Key: "a", Value: []byte("1"), Created: 1e18, Deadline: 2e18},
		{Revision: 128, Operation: store.Delete, Key: "b", Created: -1},
		{Revision: 1 << 14, Operation: store.Put, Key: "z", Value: make([]byte, 200), Deadline: -1},
		{Revision: 1 << 32, Operation: store.Put, Key: "c", Value: make([]byte, 128), Created: math.MinInt64},
		{Revision: store.MaxRevision, Operation: store.Purge, Key: "d", Created: 1, Deadline: math.MaxInt64},
	}
}

func recordSeeds() (seeds [][]byte) {
	for _, rec := range sampleRecords() {
		var w FrameWriter
		addRecord(&w, &rec)
		seeds = append(seeds, w.buf)
	}
	return seeds
}

// indexSeed returns the body of an index, and the end of its records.
func indexSeed() (body []byte, limit int64) {
	s := encode([]appended{{sampleRecords(), []uint64{1, 128, 127}}}, always)
	return s.data[s.index+headLen+checksumLen:], s.index
}

func FuzzRecordLikeReference(f *testing.F) {
	for _, seed := range recordSeeds() {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, buf []byte) {
		buf = slices.Clone(buf)
		compareRecord(t, buf)
		sealItems(buf)
		compareRecord(t, buf)
	})
}

func FuzzIndexLikeReference(f *testing.F) {
	body, limit := indexSeed()
	f.Add(body, uint32(limit))
	f.Add(body, uint32(limit/2))
	f.Add(body, uint32(math.MaxUint32))
	f.Fuzz(func(t *testing.T, body []byte, limit uint32) { compareIndex(t, body, int64(limit)) })
}

// edgeVarints are at the limits of the encoding and of integer types, or beyond them.
var edgeVarints = [][]byte{
	{0}, {0x7f}, {0x80}, {0x80, 0}, {0x81, 0}, {0x80, 1},
	binary.AppendUvarint(nil, MaxFrame),
	binary.AppendUvarint(nil, MaxFrame+1),
	binary.AppendUvarint(nil, math.MaxInt32),
	binary.AppendUvarint(nil, 1<<31),
	binary.AppendUvarint(nil, 1<<32+1),
	binary.AppendUvarint(nil, 1<<63),
	binary.AppendUvarint(nil, math.MaxUint64),
	append(slices.Repeat([]byte{0x81}, 9), 2),
	append(slices.Repeat([]byte{0x81}, 10), 1),
}

// mutated returns a copy of data with one or two random changes.
func mutated(rng *rand.Rand, data []byte) []byte {
	data = slices.Clone(data)
	for n := 1 + rng.IntN(2); n > 0 && len(data) > 0; n-- {
		at := rng.IntN(len(data))
		switch rng.IntN(5) {
		case 0:
			data = data[:at]
		case 1:
			data = slices.Delete(data, at, at+1)
		case 2:
			data[at] ^= 1 << rng.IntN(8)
		default:
			data = slices.Replace(data, at, at+1, edgeVarints[rng.IntN(len(edgeVarints))]...)
		}
	}
	return data
}

func TestMutatedDataDecodesLikeReference(t *testing.T) {
	rounds := testsize.Pick(20_000, 400_000)
	rng := rand.New(rand.NewPCG(1, 2))
	records := recordSeeds()
	body, limit := indexSeed()
	var validRecords, validIndexes int
	for i := range rounds {
		record := mutated(rng, records[i%len(records)])
		if rng.IntN(10) > 0 {
			sealItems(record)
		}
		if compareRecord(t, record) {
			validRecords++
		}
		if compareIndex(t, mutated(rng, body), []int64{limit, MaxEnd}[i%2]) {
			validIndexes++
		}
	}
	require.Greater(t, validRecords, rounds/50)
	require.Greater(t, validIndexes, rounds/50)
}

func TestUvarintLen(t *testing.T) {
	for shift := range 64 {
		for _, x := range []uint64{1<<shift - 1, 1 << shift} {
			require.Len(t, binary.AppendUvarint(nil, x), uvarintLen(x))
		}
	}
}
