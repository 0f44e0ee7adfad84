package duration

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRemainingNeverLacksAUnit(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{0: 0, 1: 1, 2: 1, minKeyTTL - 1: 1, minKeyTTL: minKeyTTL} {
		require.Equal(t, want, Remaining(ttl))
		require.False(t, LacksUnit(want), want)
	}
}
