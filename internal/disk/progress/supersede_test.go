package progress

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestSupersedeLiftsBoundsAndChangesGenerations(t *testing.T) {
	const bucket, salt, closedEnd = 1, 7, 1 << 31
	for name, c := range map[string]struct {
		salt         uint32
		end, wantEnd int64
	}{
		"synced appends":    {salt, 100, AllFrames},
		"unsynced appends":  {salt, AllFrames, AllFrames},
		"no active segment": {0, closedEnd, closedEnd},
	} {
		disk := crashfs.New()
		w := NewWriter(disk, ".")
		w.Store(bucket, NewPosition(1, c.salt, c.end))
		w.Close()
		require.Equal(t, c.end != c.wantEnd, HasBounds(disk, "."), name)

		Supersede(disk, ".")

		positions := loadAll(disk, ".")
		generation := positions[bucket].Generation()
		require.NotEqualValues(t, 1, generation, name)
		require.Equal(t, NewPosition(generation, c.salt, c.wantEnd), positions[bucket], name)
		require.Zero(t, positions[bucket+1], "no writer has stored it")
	}
}
