package wal

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/reserve"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// newTestSet returns an empty set of segments in memory.
func newTestSet(t *testing.T) *segmentSet {
	env := newTestEnv(crashfs.New(), syncNever)
	require.NoError(t, env.FS.MakeDir("1-b"))
	return newSegmentSet(newDirectory(env, "1-b", &format.Manifest{Bucket: "b"}))
}

// depleteReserve gives env a reserve that has lent all the free space of a disk.
func depleteReserve(t *testing.T, env *Env, disk *testDisk) {
	env.Reserve = reserve.New(disk, disk, testRoot, env.SegmentSize)
	env.Reserve.Refill()
	disk.fill()
	require.True(t, env.Reserve.Lend())
}

func valueOf(revision uint64) []byte { return fmt.Appendf(nil, "value %d", revision) }

func recordsOf(revisions ...uint64) (recs []store.Record) {
	for _, revision := range revisions {
		recs = append(recs, store.Record{Revision: revision, Operation: store.Put, Key: "k", Value: valueOf(revision)})
	}
	return recs
}

// sealedSegment writes a sealed segment with records and tombstones. No manifest lists it.
func sealedSegment(t *testing.T, d *directory, revisions []uint64, trimmed ...uint64) *segment {
	seg, err := d.createSegment()
	require.NoError(t, err)
	var w segmentWriter
	w.index.Reset()
	w.pending.setTrimmed(trimmed, store.MaxRevision)
	require.NoError(t, w.write(d.env, seg, recordsOf(revisions...), nil))
	seg.startAfter(revisions[0] - 1)
	for _, loc := range w.pending.locations {
		seg.add(loc)
	}
	for _, revision := range trimmed {
		w.index.Trim(revision)
	}
	seg.end = w.pending.end
	index := w.index.Finish(seg.Salt, seg.end, seg.unsynced())
	require.NoError(t, seg.writeIndex(index))
	seg.markSealed(seg.end+int64(len(index)), w.index.TrimmedLen())
	return seg
}

func listOf(sealed ...*segment) *segmentList { return &segmentList{sealed: sealed} }

func revisionsIn(seg *segment) (revisions []uint64) {
	for _, loc := range seg.locations {
		revisions = append(revisions, loc.revision)
	}
	return revisions
}
