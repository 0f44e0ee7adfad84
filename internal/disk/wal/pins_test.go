package wal

import (
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/filelog"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestPinHoldsItsGeneration(t *testing.T) {
	d := newTestSet(t).dir
	r := newReaders(d.work)
	first, second, third := sealedSegment(t, d, []uint64{1}), sealedSegment(t, d, []uint64{2}), sealedSegment(t, d, []uint64{3})
	r.install(listOf(first))
	release, releaseOther := r.Pin(), r.Pin()
	require.Empty(t, r.install(listOf(second), first))
	require.Equal(t, []*segment{second}, r.install(listOf(third), second), "it is newer than the pin")
	require.NotContains(t, r.retired[:cap(r.retired)], second, "it stays in memory")
	releaseOther()
	releaseOther()
	require.NoError(t, r.awaitReleases(t.Context()))
	value, err := r.Value(1)
	require.NoError(t, err)
	require.Equal(t, valueOf(1), value)

	release()
	require.NoError(t, r.awaitReleases(t.Context()))
	require.Zero(t, first.refs.Load())
	_, err = r.Value(1)
	require.ErrorIs(t, err, store.ErrNotFound)
}

// The engine shows the records of a Tail until it has applied their removal.
func TestNewPinsHoldUnappliedSegments(t *testing.T) {
	d := newTestSet(t).dir
	r := newReaders(d.work)
	seg := sealedSegment(t, d, []uint64{1})
	r.install(listOf(seg))
	applied := r.Pin()
	r.installUnapplied(listOf(), []*segment{seg})
	r.dropUnapplied(0) // late, for an earlier pin
	release := r.Pin()
	applied()
	r.dropUnapplied(math.MaxInt64)
	_, err := r.Value(1)
	require.NoError(t, err)

	release()
	require.NoError(t, r.awaitReleases(t.Context()))
	require.Zero(t, seg.refs.Load())

	seg = sealedSegment(t, d, []uint64{2})
	release = r.Pin()
	r.installUnapplied(listOf(), []*segment{seg})
	release() // the last pin does not wait for the next call of Tail.Next
	require.NoError(t, r.awaitReleases(t.Context()))
	require.Zero(t, seg.refs.Load())
	require.Zero(t, testing.AllocsPerRun(100, func() { r.dropUnapplied(0) }), "an idle Tail calls it often")
}

func TestCompactWaitsForEarlierRemovals(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1, 2, 3), 1))
		release := l.Pin()
		require.NoError(t, l.Compact(t.Context()))
		disk.inject(t, fault{kind: crashfs.Remove, then: func() { time.Sleep(time.Second) }})
		release()
		require.NoError(t, commit(l, nil, 2))

		require.NoError(t, l.Compact(t.Context()))

		require.False(t, disk.contains(t, valueOf(1)))
	})
}

// With a lock on the path of a read, this test would not end.
func TestReadsTakeNoLock(t *testing.T) {
	set := newTestSet(t)
	r := set.readers
	r.install(listOf(sealedSegment(t, set.dir, []uint64{1, 3})))
	for _, lock := range []sync.Locker{&set.dir.mu, &set.mu, &r.mu} {
		lock.Lock()
		defer lock.Unlock()
	}
	defer r.Pin()()
	value, err := r.Value(3)
	require.NoError(t, err)
	require.Equal(t, valueOf(3), value)

	size := len(value)
	values := [][]byte{make([]byte, size), make([]byte, size), make([]byte, size+1), nil}
	r.ReadValues(filelog.Scan{}, []uint64{1, 2, 3, 3}, values)
	require.Equal(t, [][]byte{valueOf(1), nil, nil, nil}, values)
}
