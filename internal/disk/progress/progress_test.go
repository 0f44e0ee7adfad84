package progress

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// Otherwise a backup could take the random end for the length of a segment.
func TestNoNewSegmentHasThePositionOfAClosedLog(t *testing.T) {
	closed := NewPosition(1, 0, RandomEnd())
	for range 1 << 20 {
		require.False(t, closed.IsIn(NewSalt()))
	}
}
