package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestSegmentsWhoseRevisionsOverlapAreCorrupt(t *testing.T) {
	for second, want := range map[uint64]error{1: store.ErrCorrupt, 2: store.ErrCorrupt, 3: nil} {
		d := newTestSet(t).dir
		list := listOf(sealedSegment(t, d, []uint64{1, 2}), sealedSegment(t, d, []uint64{second}))
		_, err := list.decodeIndexes(d.manifest, nil)
		require.ErrorIs(t, err, want, "the second segment begins with %d", second)
	}
}

func TestIndexWithARecordInTheHeaderIsCorrupt(t *testing.T) {
	for overlap, want := range []error{nil, store.ErrCorrupt} {
		d := newTestSet(t).dir
		seg := sealedSegment(t, d, []uint64{1})
		seg.start = int64(seg.locations[0].offset) + int64(overlap) // as if the header were longer
		_, err := listOf(seg).decodeIndexes(d.manifest, nil)
		require.ErrorIs(t, err, want)
	}
}
