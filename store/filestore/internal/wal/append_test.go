package wal

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/internal/bucketdir"
)

func TestAppenderRotates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		set := newTestSet(t)
		set.env.SegmentSize = 4 << 10
		a := newAppender(set, newCompaction(set, func() error { return nil }))
		const records = 100
		for revision := uint64(1); revision <= records; revision++ {
			require.NoError(t, a.append(recordsOf(revision), nil, nil))
			_, err := set.readers.Value(revision)
			require.ErrorIs(t, err, store.ErrNotFound, "before it is published")
			require.True(t, a.publish())
			a.mu.Unlock()
			synctest.Wait()
		}
		require.False(t, a.publish())
		require.ErrorIs(t, a.append(recordsOf(records), nil, nil), store.ErrOrder)

		m, err := bucketdir.ReadManifest(set.env.FS, set.dir.path)
		require.NoError(t, err)
		require.Greater(t, len(m.Segments), 1)
		require.Len(t, m.Segments, len(set.all()))
		for revision := uint64(1); revision <= records; revision++ {
			value, err := set.readers.Value(revision)
			require.NoError(t, err)
			require.Equal(t, valueOf(revision), value)
		}
	})
}
