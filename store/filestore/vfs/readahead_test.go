package vfs

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRunDetectsSequentialReads(t *testing.T) {
	const reads, never = 2000, -1
	for name, c := range map[string]struct{ size, stride, first int64 }{
		"small records":    {128, 128, minStreak*block/128 - 1},
		"blocks":           {block, block, minStreak - 1},
		"long reads":       {veryLongRead, veryLongRead, minStreak/maxStep - 1},
		"the same record":  {128, 0, never},
		"distant records":  {128, 2 * maxGap * block, never},
		"overlapping ones": {veryLongRead, veryLongRead - block, minStreak/maxStep - 1},
	} {
		var r streak
		for i := range int64(reads) {
			want := c.first != never && i >= c.first
			require.Equal(t, want, r.advance(i*c.stride, i*c.stride+c.size), "%s, read %d", name, i)
		}
		require.False(t, r.advance(0, 1), name)
	}
}
