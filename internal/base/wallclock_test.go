package base_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/internal/base/wallclock"
)

const year = 365 * 24 * time.Hour

func TestPauseIsLimited(t *testing.T) {
	assert.Equal(t, time.Second, wallclock.Pause(time.Now(), time.Second))
	assert.Equal(t, wallclock.MaxPause, wallclock.Pause(time.Now(), year))
}

func TestPauseIsUnlimitedInABubble(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		assert.Equal(t, year, wallclock.Pause(time.Now(), year))
	})
}
