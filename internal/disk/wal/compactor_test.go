package wal

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/format"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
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

// Until a directory is synced, the rename of the manifest can survive a power cut without the
// earlier names.
func TestManifestListsOnlyDurableSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := newTestDisk(t)
		l := createLog(t, newTestEnv(disk, syncAlways))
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
