package atonce

import (
	"iter"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestComputeGivesEachTaskToOneWorker(t *testing.T) {
	for _, n := range []int{0, 1, 1000} {
		for _, helpers := range []int{0, 1, 100} {
			done := make([]int, n)
			var workers atomic.Int64
			Compute(n, helpers, func(tasks iter.Seq[int]) {
				workers.Add(1)
				for i := range tasks {
					done[i]++
				}
			})
			require.Equal(t, slices.Repeat([]int{1}, n), done)
			require.LessOrEqual(t, int(workers.Load()), min(helpers+1, maxWorkers))
		}
	}
}

func TestWorkerCanLeaveItsLoop(t *testing.T) {
	var taken []int
	Compute(3, 0, func(tasks iter.Seq[int]) {
		for i := range tasks {
			taken = append(taken, i)
			break
		}
	})
	require.Equal(t, []int{0}, taken)
}
