package wal

import (
	"testing"
	"testing/synctest"
	"time"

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

// Otherwise a live reader could get a manifest without an overwritten record, and a position before
// its successor.
func TestPositionMovesBeforeCompactionSeesTombstones(t *testing.T) {
	set := newTestSet(t)
	set.env.SyncInterval = 0
	a := newAppender(set, newCompaction(set, func() error { return nil }))
	require.NoError(t, a.append(recordsOf(1), nil, nil))
	end := a.writer.pending.end

	set.mu.Lock() // publish needs it to apply tombstones
	published := make(chan bool, 1)
	go func() { published <- a.publish() }()
	require.Eventually(t, func() bool {
		publisher := &set.dir.publisher
		publisher.mu.Lock()
		defer publisher.mu.Unlock()
		return publisher.end == end
	}, time.Minute, time.Millisecond)
	set.mu.Unlock()
	require.True(t, <-published)
}
