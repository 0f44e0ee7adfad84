package wal

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
)

// A step must not commit before the successors of the records that it omits are durable.
func TestStepCommitsOnlyAfterSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := newTestSet(t)
		seg := sealedSegment(t, set.dir, []uint64{1, 2, 3})
		set.dir.manifest.Segments = []format.Segment{seg.manifestEntry(seg.size)}
		set.sealed = []*segment{seg}
		set.readers.install(&set.segmentList)
		set.markDead(2)
		syncErr := errors.New("sync failed")
		c := newCompaction(set, func() error { return syncErr })

		require.ErrorIs(t, c.runPass(t.Context(), c.isDirty), syncErr)
		require.Equal(t, []*segment{seg}, set.sealed)

		syncErr = nil
		require.NoError(t, c.runPass(t.Context(), c.isDirty))
		require.Equal(t, []uint64{1, 3}, revisionsIn(set.sealed[0]))
		m, err := bucketdir.ReadManifest(set.env.FS, set.dir.path)
		require.NoError(t, err)
		require.Equal(t, set.sealed[0].Number, m.Segments[0].Number)

		set.dir.work.close()
		require.ErrorIs(t, c.runPass(t.Context(), c.isDirty), store.ErrClosed)
		set.dir.work.wait()
	})
}
