package progress

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs"
)

// A reader takes an equal position for an unchanged log, whichever writers have run in between.
func TestSuccessiveWritersRepeatNoGeneration(t *testing.T) {
	const bucket, writers = 3, 1000
	dir := t.TempDir()
	seen := map[uint16]bool{}
	for range writers {
		w := NewWriter(vfs.OS{}, dir)
		generation := w.FirstGeneration(bucket)
		w.Store(bucket, NewPosition(generation, 0, AllFrames))
		w.Close()
		require.False(t, seen[generation])
		seen[generation] = true
	}
}
