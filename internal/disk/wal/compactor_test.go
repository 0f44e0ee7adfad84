package wal

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A copy omits dead records, and keeps only the tombstones of records that remain in a file.
// Revision 5 remains because it is not marked as dead yet.
func TestCopy(t *testing.T) {
	d := newTestSet(t).dir
	older := sealedSegment(t, d, []uint64{2, 3})
	first := sealedSegment(t, d, []uint64{4, 5}, 1, 2, 5)
	second := sealedSegment(t, d, []uint64{6}, 2, 4)
	third := sealedSegment(t, d, []uint64{7}, 7)
	list := listOf(older, first, second, third)
	list.markDead(2, 4, 7)
	c := compactor{version: versionCompressed, purges: format.Purges{{Key: 1}}} // as left by an earlier step
	copyOf := func(inputs ...*segment) *segment {
		output, err := d.createSegment()
		require.NoError(t, err)
		require.NoError(t, c.copy(copyJob{inputs: inputs, output: output, sealed: list.sealed, located: true}))
		return output
	}

	output := copyOf(first, second)
	require.Equal(t, []uint64{5, 6}, revisionsIn(output))
	require.Equal(t, versionBase, output.version())
	require.Empty(t, c.purges, "a shred may have removed their hashes since")
	require.Equal(t, output.size, output.synced.Load())
	index, err := output.readIndex()
	require.NoError(t, err)
	tombstones, err := index.Each(func(*format.Entry) error { return nil })
	require.NoError(t, err)
	require.Equal(t, []uint64{2, 5}, tombstones)
	require.Nil(t, (&planner{sealed: []*segment{output}}).chooseForTombstones(), "a rewrite would keep them")

	require.Equal(t, third.start, copyOf(third).fileSize.Load(), "only the header is written")
}

// A large frame needs much memory, and a large sync delays the synced appends.
func TestCopyWritesAndSyncsInParts(t *testing.T) {
	runWithLog(t, syncNever, func(t *testing.T, l *Log, disk *testDisk) {
		const frames = compactionSyncBytes/CompactedFrameSize + 2
		var recs []store.Record
		for revision := range uint64(frames) {
			recs = append(recs, paddedRecord(revision+1, CompactedFrameSize)...)
		}
		require.NoError(t, commit(l, append(recs, recordsOf(frames+1)...), frames+1))
		require.NoError(t, l.Seal())
		disk.takeCalls()

		require.NoError(t, l.compaction.rewrite(&compactor{paced: true}, l.set.sealed))

		calls := fmt.Sprint(kindsOn(disk.takeCalls(), format.SegmentName(l.lastSegment)))
		require.Equal(t, frames+2, strings.Count(calls, "WriteAt"), "with the header and the index")
		require.Equal(t, 2, strings.Count(calls, "Sync"))
	})
}

func TestCopyStaysWithinTheLimitOfTheFormat(t *testing.T) {
	d := newTestSet(t).dir
	inputs := []*segment{sealedSegment(t, d, []uint64{1})}
	output, err := d.createSegment()
	require.NoError(t, err)
	output.end = format.MaxEnd - 1
	d.env.FS.(*crashfs.FS).SetCapacity(0) // a faulty copy must not allocate gigabytes

	require.ErrorIs(t, new(compactor).copy(copyJob{inputs: inputs, output: output}), store.ErrTooLarge)
}

func TestRecordThatContradictsItsIndexEntryIsCorrupt(t *testing.T) {
	seg := sealedSegment(t, newTestSet(t).dir, []uint64{1})
	entry := format.EntryOf(&recordsOf(1)[0], int64(seg.locations[0].offset))
	entry.Key += "k" // the size of the record stays the same
	entry.ValueSize--

	_, _, err := readEntry(seg.reader(), entry)

	require.ErrorIs(t, err, store.ErrCorrupt)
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

// Until a directory is synced, the rename of the manifest can survive a power cut without the
// earlier names.
func TestManifestListsOnlyDurableSegments(t *testing.T) {
	runWithLog(t, syncAlways, func(t *testing.T, l *Log, disk *testDisk) {
		require.NoError(t, commit(l, recordsOf(1, 2), 1))
		var images []*crashfs.FS
		disk.Before(func(c crashfs.Call) {
			if c.Kind != crashfs.Rename {
				return
			}
			image := disk.Strict()
			manifest, err := disk.ReadFile(c.Name)
			assert.NoError(t, err)
			assert.NoError(t, image.WriteFile(c.To, manifest))
			images = append(images, image)
		})

		require.NoError(t, l.Compact(t.Context()))

		require.Len(t, images, 2, "of the rotation, and of the step")
		for _, image := range images {
			requireHolds(t, image, 2)
		}
	})
}
