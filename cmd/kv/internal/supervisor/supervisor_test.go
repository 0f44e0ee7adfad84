package supervisor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A second signal does not extend the grace period, but a lost lease can shorten it.
func TestKillTimerKeepsTheEarliestDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var timer killTimer
		for _, d := range []time.Duration{time.Minute, time.Second, time.Hour} {
			timer.schedule(d)
		}
		<-timer.fired
		require.Equal(t, time.Second, time.Since(start))
		timer.repeat()
		<-timer.fired
		require.Equal(t, time.Second+pollInterval, time.Since(start))
	})
}
