package wal

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/filelog"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A batch has the right value or nil for each revision, whatever their sizes and their order. It has
// every small value that was asked for.
func TestReadValues(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, _ *testDisk) {
		const records = 100
		rng := rand.New(rand.NewPCG(1, 2))
		sizes := []int{0, 0, 0, 0, 500, maxBatchedRecord, maxSpan / 2, maxSpan / 2, maxSpan}
		written := map[uint64][]byte{}
		for revision := uint64(1); revision <= records; revision++ {
			recs := paddedRecord(revision, sizes[rng.IntN(len(sizes))])
			require.NoError(t, commit(l, recs))
			written[revision] = recs[0].Value
		}
		read := func(s filelog.Scan, revisions []uint64, asks func() bool) (asked, values [][]byte) {
			values = make([][]byte, len(revisions))
			for i, revision := range revisions {
				if asks() {
					values[i] = make([]byte, len(written[revision]))
				}
			}
			asked = slices.Clone(values)
			l.ReadValues(s, revisions, values)
			return asked, values
		}
		for range 40 {
			var revisions []uint64
			for revision := 1 + rng.Uint64N(records/2); revision <= records+2; revision += 1 + rng.Uint64N(5)/4 {
				revisions = append(revisions, revision)
			}
			if rng.IntN(3) == 0 {
				slices.Reverse(revisions)
			}
			s := filelog.Scan{Ascending: rng.IntN(2) == 0, Cold: rng.IntN(2) == 0}
			asked, values := read(s, revisions, func() bool { return rng.IntN(8) > 0 })
			for i, revision := range revisions {
				want := written[revision]
				switch {
				case asked[i] == nil || want == nil || i >= maxBatch:
					require.Nil(t, values[i])
				case values[i] != nil || len(want) < maxBatchedRecord:
					require.True(t, bytes.Equal(want, values[i]), "revision %d", revision)
				}
			}
		}
	})
}

// Compaction has released the segment that a read has just found. The read must not use it.
func TestValueAvoidsAReleasedSegment(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		refs := &l.set.active.refs
		held := refs.Swap(0)
		disk.inject(t, fault{kind: crashfs.ReadAt, then: func() { assert.Positive(t, refs.Load()) }})
		go refs.Add(held) // stands for the new list of segments
		value, err := l.Value(1)
		require.NoError(t, err)
		require.Equal(t, valueOf(1), value)
	})
}

func TestTrimmedValueNeedsAPin(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, _ *testDisk) {
		require.NoError(t, commit(l, recordsOf(1)))
		release := l.Pin()
		require.NoError(t, commit(l, recordsOf(2), 1))
		value, err := l.Value(1)
		require.NoError(t, err)
		require.Equal(t, valueOf(1), value)
		release()
		_, err = l.Value(1)
		require.ErrorIs(t, err, store.ErrNotFound)
	})
}
