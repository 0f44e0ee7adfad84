package base_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/duration"
)

func TestRemainingNeverLacksAUnit(t *testing.T) {
	const minKeyTTL = 100 * time.Microsecond // as KeyTTL documents
	for ttl, want := range map[time.Duration]time.Duration{0: 0, 1: 1, 2: 1, minKeyTTL - 1: 1, minKeyTTL: minKeyTTL} {
		require.Equal(t, want, duration.Remaining(ttl))
		require.False(t, duration.LacksUnit(want), want)
	}
}
