// Package wallclock lets timers meet deadlines of the wall clock. Go's timers follow the monotonic
// clock, which stands still while the machine sleeps.
package wallclock

import "time"

// MaxPause is the longest time by which a sleep of the machine delays a timer of [Pause].
const MaxPause = 15 * time.Second

// Pause returns how long a timer may run if its deadline is d after now, a result of [time.Now].
// When the timer fires, the caller compares the deadline with the clock again.
//
// In a bubble of testing/synctest, times have no monotonic reading, and timers follow the wall
// clock. The pause is unlimited there, so that a simulated year takes one step.
func Pause(now time.Time, d time.Duration) time.Duration {
	if hasMonotonic := now != now.Round(0); !hasMonotonic {
		return d
	}
	return min(d, MaxPause)
}
