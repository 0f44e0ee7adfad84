package format

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/store"
)

// An appended is the records and tombstones of an append.
type appended struct {
	records []store.Record
	trimmed []uint64
}

// A segment is an encoded segment.
type segment struct {
	data  []byte // header, frames and index
	ends  []int64
	index int64 // offset of the index, and end of the frames
}

var testHeader = Header{Number: 7, Salt: 0x89abcdef, Bucket: "b", Config: []byte(`{"bucket":"b"}`)}

// encode encodes a segment. For the offset of a frame, synced returns up to where the file was
// durable.
func encode(appends []appended, synced func(at int64) int64) *segment {
	s := &segment{data: testHeader.Encode()}
	var frame FrameWriter
	var index IndexWriter
	index.Reset()
	end := func() int64 { return int64(len(s.data)) }
	unsynced := func() int64 { return end() - synced(end()) }
	for _, a := range appends {
		frame.Reset()
		for i := range a.records {
			rec := &a.records[i]
			e := EntryOf(rec, end()+frame.Len())
			e.CompressedSize = addRecord(&frame, rec)
			index.Add(e)
		}
		frame.Trim(a.trimmed)
		for _, revision := range a.trimmed {
			index.Trim(revision)
		}
		s.data = append(s.data, frame.Finish(testHeader.Salt, end(), unsynced())...)
		s.ends = append(s.ends, end())
	}
	s.index = end()
	s.data = append(s.data, index.Finish(testHeader.Salt, end(), unsynced())...)
	return s
}

// addRecord adds a record to a frame. It compresses the value if the key begins with "z", and then
// returns the length of the block.
func addRecord(w *FrameWriter, rec *store.Record) (compressedSize int) {
	block := compression.Encode(rec.Value)
	if block == nil || !strings.HasPrefix(rec.Key, "z") {
		w.Record(rec)
		return 0
	}
	w.CompressedRecord(rec, block)
	return len(block)
}

func always(at int64) int64 { return at }
func never(int64) int64     { return 0 }

func readerOf(data []byte) *Reader {
	return &Reader{Name: "file", File: bytes.NewReader(data), Size: int64(len(data))}
}

// decoded is the contents of a segment.
type decoded struct {
	header  Header
	records []store.Record
	trimmed []uint64
}

// decode reads the frames of a segment up to an error, which is io.EOF for a valid segment.
func decode(data []byte) (d decoded, frames *Scanner, err error) {
	r := readerOf(data)
	h, start, err := ReadHeader(r)
	if err != nil {
		return d, nil, err
	}
	d.header = h
	frames = &Scanner{Reader: r, Salt: h.Salt, At: start}
	for {
		f, err := frames.Next()
		if err != nil {
			return d, frames, err
		}
		d.trimmed = append(d.trimmed, f.Trimmed...)
		for _, e := range f.Entries {
			rec, err := readRecord(data, &e)
			if err != nil {
				return d, frames, err
			}
			d.records = append(d.records, rec)
		}
	}
}

// decodeIndex reads the index of a segment.
func decodeIndex(data []byte, at int64) (d decoded, err error) {
	r := readerOf(data)
	if d.header, _, err = ReadHeader(r); err != nil {
		return d, err
	}
	x, err := ReadIndex(r, d.header.Salt, at)
	if err != nil {
		return d, err
	}
	for {
		e, ok := x.Next()
		if !ok {
			break
		}
		rec, err := readRecord(data, &e)
		if err != nil {
			return d, err
		}
		d.records = append(d.records, rec)
	}
	trimmed, ok := x.Trimmed()
	if !ok {
		return d, r.Corrupt(at, "expected an index")
	}
	d.trimmed = append(d.trimmed, trimmed...)
	return d, nil
}

func readRecord(data []byte, e *Entry) (rec store.Record, err error) {
	rec, err = ParseRecord(data[e.Offset:][:e.Size()], e.Revision)
	found := EntryOf(&rec, e.Offset)
	found.CompressedSize = e.CompressedSize // ParseRecord has compared the size of the record
	if err == nil && !reflect.DeepEqual(found, e) {
		err = store.ErrCorrupt
	}
	rec.Key = strings.Clone(rec.Key)
	return rec, err
}

func put(revision uint64, key, value string) store.Record {
	return store.Record{Revision: revision, Operation: store.Put, Key: key, Value: []byte(value), Created: 1e18 + int64(revision)}
}

// small is a few appends that use all fields.
var small = []appended{
	{records: []store.Record{put(1, "color", "red"), put(2, "size", ""), put(3, "zip", strings.Repeat("ab", 100))}},
	{records: []store.Record{{Revision: 4, Operation: store.Delete, Key: "color", Value: []byte{}, Created: 5}}, trimmed: []uint64{1}},
	{trimmed: []uint64{2, 4}},
	{records: []store.Record{{Revision: 200, Operation: store.Purge, Key: "k", Value: []byte{}, Created: 7, Deadline: 6e9}, put(201, "k", "last")}},
}

// TestSegments checks that both frames and index return the encoded records.
func TestSegments(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	anyInt := func() int64 { return int64(rng.Uint64()>>rng.IntN(64)) * int64(1-2*rng.IntN(2)) }
	random := make([]appended, 200)
	revision := uint64(0)
	for i := range random {
		for range rng.IntN(5) {
			revision += 1 + rng.Uint64N(1<<rng.IntN(50))
			random[i].records = append(random[i].records, store.Record{
				Revision: revision, Operation: store.Operation(1 + rng.IntN(3)), Key: strings.Repeat([]string{"k", "z"}[rng.IntN(2)], rng.IntN(200)),
				Value: make([]byte, rng.IntN(300)), Created: anyInt(), Deadline: anyInt(),
			})
		}
		for range rng.IntN(3) {
			random[i].trimmed = append(random[i].trimmed, rng.Uint64N(revision+1))
		}
	}
	for name, appends := range map[string][]appended{
		"empty": nil, "small": small, "random": random,
		"limits": {{records: []store.Record{
			{Revision: 1, Operation: store.Put, Value: []byte{}, Created: math.MinInt64, Deadline: math.MaxInt64},
			{Revision: store.MaxRevision, Operation: store.Purge, Value: []byte{}, Created: math.MaxInt64, Deadline: math.MinInt64},
		}, trimmed: []uint64{0, store.MaxRevision, 1}}},
		"longer than what is read ahead": {{records: []store.Record{put(1, "a", strings.Repeat("x", readAhead)), put(2, "b", "")}}, small[3]},
	} {
		t.Run(name, func(t *testing.T) {
			want := decoded{header: testHeader}
			for _, a := range appends {
				want.records = append(want.records, a.records...)
				want.trimmed = append(want.trimmed, a.trimmed...)
			}
			s := encode(appends, always)
			got, frames, err := decode(s.data)
			require.Equal(t, io.EOF, err)
			require.Equal(t, s.index, frames.At)
			require.Equal(t, want, got)
			got, err = decodeIndex(s.data, s.index)
			require.NoError(t, err)
			require.Equal(t, want, got)
		})
	}
}

// TestIndexContinues checks that records can be added after Finish, in case the segment was not
// sealed after all.
func TestIndexContinues(t *testing.T) {
	var early, late IndexWriter
	early.Reset()
	late.Reset()
	for _, a := range small {
		early.Finish(1, 2, 3)
		for i := range a.records {
			e := *EntryOf(&a.records[i], 0)
			e.Offset = int64(1000 * e.Revision)
			early.Add(&e)
			late.Add(&e)
		}
		for _, revision := range a.trimmed {
			early.Trim(revision)
			late.Trim(revision)
		}
	}
	require.Equal(t, late.Finish(1, 1e6, 3), early.Finish(1, 1e6, 3))
}

// TestIndexSize checks that the index is not much larger than the smallest records, so its length
// fits into 32 bits.
func TestIndexSize(t *testing.T) {
	records := make([]store.Record, 1000)
	for i := range records {
		far := math.MaxInt64 / 2 * int64(i%2*2-1) // times with the longest differences
		records[i] = store.Record{Revision: store.MaxRevision/1000*uint64(i) + 1, Operation: store.Delete, Created: far, Deadline: -far}
	}
	s := encode([]appended{{records: records}}, always)
	frames, index := float64(s.index), float64(int64(len(s.data))-s.index)
	require.Less(t, index/frames*MaxEnd, float64(math.MaxUint32))
}

func TestFlippedBits(t *testing.T) {
	s := encode(small, always)
	sealed := func(data []byte) error {
		if _, frames, err := decode(data); err != io.EOF {
			return err
		} else if frames.At != s.index {
			return store.ErrCorrupt
		}
		_, err := decodeIndex(data, s.index)
		return err
	}
	m := Manifest{Bucket: "b", Config: []byte("config"), Segments: []Segment{{Number: 1, Salt: 3, Size: 900, Index: 500}, {Number: 4}}}
	text, err := m.Encode()
	require.NoError(t, err)
	manifest := func(data []byte) error {
		_, err := ParseManifest("file", data)
		return err
	}
	for name, file := range map[string]struct {
		data []byte
		read func([]byte) error
	}{"segment": {s.data, sealed}, "manifest": {text, manifest}} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, file.read(file.data))
			for bit := range len(file.data) * 8 {
				data := bytes.Clone(file.data)
				data[bit/8] ^= 1 << (bit % 8)
				if bytes.HasPrefix(data, []byte("revkv 4 ")) || bytes.HasPrefix(data, []byte("revkv 1 ")) {
					continue // an earlier version of a manifest means the same
				}
				requireDamage(t, file.read(data), "bit %d of byte %d", bit%8, bit/8)
			}
			for size := range file.data {
				requireDamage(t, file.read(file.data[:size:size]), "the first %d bytes", size)
			}
		})
	}
}

func requireDamage(t *testing.T, err error, what string, args ...any) {
	t.Helper()
	if !errors.Is(err, store.ErrFormatVersion) {
		require.ErrorIs(t, err, store.ErrCorrupt, append([]any{what}, args...)...)
	}
}

// TestTornTail damages each byte of the frames of an active segment. This is a torn tail, unless a
// later frame says that the file was durable beyond the damage.
func TestTornTail(t *testing.T) {
	start := int64(len(testHeader.Encode()))
	for name, synced := range map[string]func(at int64) int64{
		"always": always, "never": never,
		"late": func(at int64) int64 { return max(start, at-100) },
	} {
		t.Run(name, func(t *testing.T) {
			s := encode(small, synced)
			frames := s.data[:s.index]
			begin := start
			for i, end := range s.ends {
				torn := true
				for _, later := range s.ends[i : len(s.ends)-1] { // offsets of the later frames
					torn = torn && synced(later) <= begin
				}
				for at := begin; at < end; at++ {
					data := bytes.Clone(frames)
					data[at] ^= 0x10
					requireTorn(t, data, begin, torn)
					requireTorn(t, append(frames[:at:at], 1), begin, true)
				}
				for _, tail := range []int{0, 1, headLen, readAhead + 1} {
					_, scanner, err := decode(append(frames[:end:end], make([]byte, tail)...))
					require.Equal(t, io.EOF, err, "%d zeros", tail)
					require.Equal(t, end, scanner.At)
				}
				begin = end
			}
		})
	}
}

// requireTorn requires that the frames end at an offset, before damage or a torn tail.
func requireTorn(t *testing.T, data []byte, at int64, want bool) {
	t.Helper()
	_, frames, err := decode(data)
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.Equal(t, at, frames.At)
	torn, err := frames.Torn()
	require.NoError(t, err)
	require.Equal(t, want, torn, "offset %d", at)
}

// TestCopiedFrames checks that frames inside a value or of another segment do not count as later
// frames.
func TestCopiedFrames(t *testing.T) {
	frames := encode(small, always).data
	s := encode([]appended{{records: []store.Record{put(1, "k", "v"+string(frames))}}}, always)
	data := s.data[:s.index]
	data[s.index-1] ^= 1
	start := int64(len(testHeader.Encode()))
	requireTorn(t, data, start, true)

	other := testHeader
	other.Salt++
	data = append(other.Encode(), frames[start:]...)
	requireTorn(t, data, start, true)
}

// TestSkip checks that the scanner finds the frames after a damaged one.
func TestSkip(t *testing.T) {
	s := encode(small, always)
	s.data[s.ends[0]+headLen] ^= 1
	_, frames, err := decode(s.data)
	require.ErrorIs(t, err, store.ErrCorrupt)
	for _, next := range append(slices.Clone(s.ends[1:]), int64(len(s.data))) {
		require.NoError(t, frames.Skip())
		require.Equal(t, next, frames.At)
	}
}

// TestRevisions checks which revisions are valid in a segment.
func TestRevisions(t *testing.T) {
	for name, revisions := range map[string][]uint64{
		"zero": {0}, "too great": {store.MaxRevision + 1}, "the greatest of all": {math.MaxUint64}, "equal": {5, 5}, "falling": {5, 4},
	} {
		t.Run(name, func(t *testing.T) {
			var a appended
			for _, revision := range revisions {
				a.records = append(a.records, put(revision, "", ""))
			}
			s := encode([]appended{a}, always)
			_, _, err := decode(s.data)
			require.ErrorIs(t, err, store.ErrCorrupt)
			_, err = decodeIndex(s.data, s.index)
			require.ErrorIs(t, err, store.ErrCorrupt)
		})
	}
}

// TestMaxEnd checks that frames end at MaxEnd at the latest.
func TestMaxEnd(t *testing.T) {
	var w FrameWriter
	for past := range int64(2) {
		w.Reset()
		rec := put(1, "k", "v")
		w.Record(&rec)
		at := MaxEnd - w.Len() + past
		file := io.NewSectionReader(shifted{at, w.Finish(1, at, 0)}, 0, MaxEnd+past)
		frames := Scanner{Reader: &Reader{File: file, Size: MaxEnd + past}, Salt: 1, At: at}
		_, err := frames.Next()
		require.Equal(t, past > 0, errors.Is(err, store.ErrCorrupt), "%v", err)
	}
}

// A shifted reads data as if it were at an offset of a file.
type shifted struct {
	at   int64
	data []byte
}

func (s shifted) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(s.data).ReadAt(p, off-s.at)
}

// TestReadErrors checks reads that return too few bytes.
func TestReadErrors(t *testing.T) {
	s := encode(small, always)
	reader := func(file io.ReaderAt) *Reader { return &Reader{Name: "file", File: file, Size: s.index} }
	start := int64(len(testHeader.Encode()))
	frames := func(r *Reader) (err error) {
		for f := (Scanner{Reader: r, Salt: testHeader.Salt, At: start}); err == nil; {
			_, err = f.Next()
		}
		return err
	}
	require.Equal(t, io.EOF, frames(reader(bytes.NewReader(s.data[:s.ends[1]]))), "a file that was truncated after a frame")
	require.ErrorIs(t, frames(reader(bytes.NewReader(s.data[:s.ends[1]+1]))), store.ErrCorrupt)
	err := frames(reader(failing{}))
	require.ErrorIs(t, err, errRead)
	require.NotErrorIs(t, err, store.ErrCorrupt)
	require.ErrorIs(t, ReadError("file", 1, nil), store.ErrCorrupt, "fewer bytes without an error")
}

var errRead = errors.New("the disk has failed")

type failing struct{}

func (failing) ReadAt([]byte, int64) (int, error) { return 0, errRead }

// TestLongReads checks that 32-bit systems report reads that are too long, and not as damage.
func TestLongReads(t *testing.T) {
	if strconv.IntSize == 64 {
		t.Skip("for 32-bit systems")
	}
	_, err := (&Reader{Size: 1 << 33}).Bytes(0, 1<<32+1)
	require.Error(t, err)
	require.NotErrorIs(t, err, store.ErrCorrupt)
}

// The records before the damage in a frame keep their keys while the scanner looks behind it, also in a large file.
func TestKeysOfDamagedFrame(t *testing.T) {
	var w FrameWriter
	w.Reset()
	w.Record(&store.Record{Revision: 1, Operation: store.Put, Key: "first"})
	w.Record(&store.Record{Revision: 2, Operation: store.Put, Key: "second", Value: make([]byte, 2*readAhead)})
	data := w.Finish(1, 0, 0)
	data[len(data)-1] = 1
	s := Scanner{Reader: &Reader{File: bytes.NewReader(data), Size: int64(len(data))}, Salt: 1}
	f, err := s.Next()
	require.ErrorIs(t, err, store.ErrCorrupt)
	require.NoError(t, s.Skip())
	require.Equal(t, "first", f.Entries[0].Key)
}
