package task

import (
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestGarbageOfAPassHasAFixedSizeWithinTwoPercentages(t *testing.T) {
	for live, percent := range map[uint64]int{
		0:                maxGCPercent,
		garbageSize / 2:  maxGCPercent,
		garbageSize:      100,
		2 * garbageSize:  50,
		10 * garbageSize: minGCPercent,
	} {
		assert.Equal(t, percent, gcPercentFor(live), "%d bytes are live", live)
	}
}
