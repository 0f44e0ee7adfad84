package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A copy omits dead records, and keeps only the tombstones of records that remain in a file.
func TestCopy(t *testing.T) {
	d := newTestSet(t).dir
	older := sealedSegment(t, d, []uint64{2, 3})
	first := sealedSegment(t, d, []uint64{4, 5}, 1, 2)
	second := sealedSegment(t, d, []uint64{6}, 4)
	list := listOf(older, first, second)
	list.markDead(2, 4)
	output, err := d.createSegment()
	require.NoError(t, err)

	job := copyJob{inputs: list.sealed[1:], output: output, sealed: list.sealed, located: true}
	require.NoError(t, new(compactor).copy(job))
	require.Equal(t, []uint64{5, 6}, revisionsIn(output))
	require.Equal(t, output.size, output.synced.Load())
	index, err := output.readIndex()
	require.NoError(t, err)
	tombstones, err := index.Each(func(*format.Entry) error { return nil })
	require.NoError(t, err)
	require.Equal(t, []uint64{2}, tombstones)
}

func TestCopyNamesUnreadableInput(t *testing.T) {
	d := newTestSet(t).dir
	inputs := []*segment{sealedSegment(t, d, []uint64{1}), sealedSegment(t, d, []uint64{2})}
	require.NoError(t, inputs[1].writeAt([]byte("bad!"), int64(inputs[1].locations[0].offset)))
	output, err := d.createSegment()
	require.NoError(t, err)

	var c compactor
	require.ErrorIs(t, c.copy(copyJob{inputs: inputs, output: output, sealed: inputs}), store.ErrCorrupt)
	require.Same(t, inputs[1], c.unreadable)
}
