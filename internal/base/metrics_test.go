package base_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/metrics"
)

func TestBoundsAreInclusiveAndCountsCumulative(t *testing.T) {
	var h metrics.Histogram
	bounds := h.Snapshot().Bounds
	require.NotEmpty(t, bounds)
	var sum time.Duration
	for _, bound := range bounds {
		h.Observe(bound)
		h.Observe(bound + 1)
		sum += 2*bound + 1
	}
	s := h.Snapshot()
	require.EqualValues(t, 2*len(bounds), s.Count)
	require.Equal(t, sum, s.Sum)
	require.IsIncreasing(t, s.Bounds)
	for i, count := range s.Counts {
		require.EqualValues(t, 2*i+1, count, "up to %v", s.Bounds[i])
	}
}
