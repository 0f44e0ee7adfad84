package format

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/compression"
	"github.com/revkv/kv/store"
)

// A record with a valid checksum can still have a block that is not its value. Reads and scans
// reject it alike, without allocating the length that it states.
func TestInvalidBlocks(t *testing.T) {
	block := compression.Encode(bytes.Repeat([]byte("ab"), 100))
	_, prefix := binary.Uvarint(block)
	withLength := func(n uint64) []byte { return append(binary.AppendUvarint(nil, n), block[prefix:]...) }
	for name, test := range map[string]struct {
		flags store.Operation
		block []byte
	}{
		"empty":                  {},
		"no elements":            {block: withLength(200)[:prefix]},
		"truncated":              {block: block[:len(block)-1]},
		"length too small":       {block: withLength(199)},
		"length too great":       {block: withLength(201)},
		"greatest length":        {block: withLength(MaxFrame)},
		"length above the limit": {block: withLength(MaxFrame + 1)},
		"longer than its value":  {block: []byte{1, 0, 'a'}},
		"headers without an end": {flags: store.HasHeaders, block: block},
	} {
		t.Run(name, func(t *testing.T) {
			var w FrameWriter
			w.Reset()
			w.CompressedRecord(&store.Record{Revision: 1, Operation: store.Put | test.flags, Key: "k"}, test.block)
			data := w.Finish(1, 0, 0)

			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_, readErr := ReadRecord("file", bytes.NewReader(data), headLen, int64(len(data)-headLen), 1)
			_, scanErr := (&Scanner{Reader: readerOf(data), Salt: 1}).Next()
			runtime.ReadMemStats(&after)
			require.ErrorIs(t, readErr, store.ErrCorrupt)
			require.ErrorIs(t, scanErr, store.ErrCorrupt)
			require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))
		})
	}
}

func TestHeadersAreCompressedWithTheValue(t *testing.T) {
	rec := put(1, "zip", strings.Repeat("ab", 100))
	rec.SetHeaders(map[string][]string{"name": {strings.Repeat("cd", 100)}})
	s := encode([]appended{{records: []store.Record{rec}}}, always)
	require.Less(t, len(s.data), len(rec.Value))
	got, err := decodeIndex(s.data, s.index)
	require.NoError(t, err)
	require.Equal(t, []store.Record{rec}, got.records)
}

func TestHeaderMustHaveTheVersionOfItsEntry(t *testing.T) {
	headers := []Header{{}, {Extended: true}, {Extended: true, Compressed: true}}
	for i, h := range headers {
		data := h.Encode()
		require.EqualValues(t, i+1, data[len(headerMagic)])
		for j, listed := range headers {
			_, _, err := CheckHeader(readerOf(data), "", Segment{Extended: listed.Extended, Compressed: listed.Compressed})
			require.Equal(t, i == j, err == nil, "version %d is listed as %d", i+1, j+1)
		}
	}
}
