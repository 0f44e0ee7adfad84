package format

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// The fuzz targets fix the checksums of their input. Otherwise almost all of it would be rejected.

func FuzzHeader(f *testing.F) {
	f.Add(testHeader.Encode())
	f.Add((&Header{Number: 1, Bucket: "b", Extended: true, Compressed: true}).Encode())
	f.Fuzz(func(t *testing.T, data []byte) {
		if len(data) < checksumLen {
			return
		}
		body := data[:len(data)-checksumLen]
		binary.LittleEndian.PutUint32(data[len(body):], crc32.Checksum(body, castagnoli))
		h, length, err := ReadHeader(readerOf(data))
		if err != nil {
			require.True(t, errors.Is(err, store.ErrCorrupt) || errors.Is(err, store.ErrFormatVersion), "%v", err)
			return
		}
		require.Equal(t, data[:length], h.Encode())
	})
}

// maxFuzzedValue bounds the memory of the fuzzer: a short block can hold a very long value.
const maxFuzzedValue = 1 << 20

// FuzzFrames decodes bytes as a frame. It encodes and decodes accepted records again.
func FuzzFrames(f *testing.F) {
	for _, a := range small {
		var w FrameWriter
		w.Reset()
		for i := range a.records {
			addRecord(&w, &a.records[i])
		}
		w.Trim(a.trimmed)
		f.Add(w.Finish(0, 0, 0)[headLen:])
	}
	// The revision 1 in two bytes, a deadline of 0, and headers without an end.
	f.Add(append(make([]byte, checksumLen), 1, 0, 0, 0, 0, 0, 0, 0, 0, 0x81, 0, 0, 0))
	f.Add(append(make([]byte, checksumLen), 0x81, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0))
	f.Add(append(make([]byte, checksumLen), 0x41, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 1, 'a'))
	f.Fuzz(func(t *testing.T, body []byte) {
		sealItems(body)
		w := FrameWriter{append(make([]byte, headLen), body...)}
		data := w.Finish(1, 0, 0)
		frames := Scanner{Reader: readerOf(data), Salt: 1}
		frame, err := frames.Next()
		if err != nil {
			require.True(t, errors.Is(err, store.ErrCorrupt) || err == io.EOF, "%v", err)
			return
		}
		var again FrameWriter
		again.Reset()
		for i := range frame.Entries {
			e := &frame.Entries[i]
			if e.ValueSize > maxFuzzedValue {
				return
			}
			rec, err := readRecord(data, e)
			require.NoError(t, err)
			if e.isCompressed() {
				end := e.Offset + e.Size()
				again.CompressedRecord(&rec, data[end-int64(e.CompressedSize):end])
			} else {
				again.Record(&rec)
			}
		}
		require.LessOrEqual(t, again.Len(), int64(len(data)))
	})
}

// sealItems gives records and tombstones their checksums.
func sealItems(buf []byte) {
	for len(buf) > checksumLen {
		d := referenceDecoder{buf: buf[checksumLen:]}
		if op := d.byte(); op == opTombstones {
			d.revisions()
		} else {
			d.uint64()
			if op&flagDeadline != 0 {
				d.uint64()
			}
			d.uvarint()
			keyLen, valueLen := d.uvarint(), d.uvarint()
			d.bytes(keyLen)
			d.bytes(valueLen)
		}
		if d.invalid {
			return
		}
		length := len(buf) - len(d.buf)
		binary.LittleEndian.PutUint32(buf, crc32.Checksum(buf[checksumLen:length], castagnoli))
		buf = buf[length:]
	}
}

// FuzzIndex decodes bytes as an index. It encodes and decodes accepted entries again.
func FuzzIndex(f *testing.F) {
	s := encode(small, always)
	f.Add(s.data[s.index+headLen+checksumLen:], uint32(s.index))
	f.Fuzz(func(t *testing.T, body []byte, at uint32) {
		at %= 1 << 20
		index := append(make([]byte, headLen+checksumLen), body...)
		binary.LittleEndian.PutUint32(index[headLen:], saltedSum(1, int64(at)+headLen, body))
		h := head{kindIndex, int64(len(index)) - headLen, 0}
		h.put(index, 1, int64(at))
		entries, trimmed, ok := readIndex(t, index, int64(at))
		if !ok {
			return
		}
		var w IndexWriter
		w.Reset()
		for i := range entries {
			require.LessOrEqual(t, entries[i].Offset+entries[i].Size(), int64(at))
			w.Add(&entries[i])
		}
		for _, revision := range trimmed {
			w.Trim(revision)
		}
		entriesAgain, trimmedAgain, ok := readIndex(t, w.Finish(1, int64(at), 0), int64(at))
		require.True(t, ok)
		require.Equal(t, entries, entriesAgain)
		require.Equal(t, trimmed, trimmedAgain)
	})
}

func readIndex(t *testing.T, index []byte, at int64) (entries []Entry, trimmed []uint64, ok bool) {
	x, err := ReadIndex(&Reader{File: shifted{at, index}, Size: at + int64(len(index))}, 1, at)
	require.NoError(t, err)
	for {
		e, ok := x.Next()
		if !ok {
			break
		}
		entries = append(entries, e)
	}
	trimmed, ok = x.Trimmed()
	return entries, trimmed, ok
}
