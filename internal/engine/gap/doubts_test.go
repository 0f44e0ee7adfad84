package gap

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDoubtsOnlyGrow(t *testing.T) {
	a := Doubts{Markers: 4, Evicted: 1}
	b := Doubts{Markers: 2, Evicted: 3, Ends: true}
	both := Doubts{Markers: 4, Evicted: 3, Ends: true}
	require.Equal(t, both, a.With(b))
	require.Equal(t, both, b.With(a))
	require.Equal(t, both, both.UpTo(3))
}

func TestUnsavedEndsPutAllRevisionsInDoubt(t *testing.T) {
	require.EqualValues(t, 9, Doubts{Markers: 4, Ends: true}.UpTo(9).Markers)
	require.EqualValues(t, 4, Doubts{Markers: 4}.UpTo(9).Markers)
}
