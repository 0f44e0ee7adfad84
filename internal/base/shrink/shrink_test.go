package shrink

import (
	"reflect"
	"testing"

	"github.com/stretchr/testify/require"
)

const peakLength = 10_000

func TestSliceFollowsItsLength(t *testing.T) {
	s := make([]int, peakLength)
	for i := range s {
		s[i] = i
	}
	var peak Peak
	array, copied := len(s), 0
	for i := 1; i < peakLength; i++ {
		rest := s[1:]
		s = Slice(rest, &peak)
		if &s[0] != &rest[0] {
			array = len(s)
			copied += len(s)
		}
		require.Equal(t, i, s[0])
		require.LessOrEqual(t, array, max(factor*len(s)+factor, minPeak))
	}
	require.Less(t, copied, peakLength/2)
}

func TestEmptiedSliceLeavesItsArray(t *testing.T) {
	var peak Peak
	s := make([]int, peakLength)
	peak.Note(len(s))
	require.Nil(t, Slice(s[:0], &peak))
}

func TestMapFollowsItsLength(t *testing.T) {
	m := map[int]int{}
	for i := range peakLength {
		m[i] = i
	}
	var peak Peak
	grownTo, copied := len(m), 0
	for i := 1; i < peakLength; i++ {
		delete(m, i)
		old := m
		m = Map(old, &peak)
		if reflect.ValueOf(m).UnsafePointer() != reflect.ValueOf(old).UnsafePointer() {
			require.Equal(t, old, m)
			grownTo = len(m)
			copied += len(m)
		}
		require.LessOrEqual(t, grownTo, max(factor*len(m)+factor, minPeak))
	}
	require.Less(t, copied, peakLength/2)
}
