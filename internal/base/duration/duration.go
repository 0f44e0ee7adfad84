// Package duration recognizes a number that was passed as a time.Duration without its unit.
package duration

import (
	"fmt"
	"time"
)

// suspectBelow is above three years in seconds, if those are taken for nanoseconds.
const suspectBelow = 100 * time.Millisecond

// CheckUnit returns why d seems to lack its unit, or "". Go takes 86400 for nanoseconds. Tests use short
// durations on purpose, but in whole milliseconds.
func CheckUnit(d time.Duration) (reason string) {
	if d <= 0 || d >= suspectBelow || d%time.Millisecond == 0 {
		return ""
	}
	return fmt.Sprintf("is %v: a number needs a unit, as in %d * time.Second; below %v, only whole milliseconds are valid",
		d, int64(d), suspectBelow)
}

// minKeyTTL is above a day in seconds, if those are taken for nanoseconds.
const minKeyTTL = 100 * time.Microsecond

// LacksUnit is a narrower test than CheckUnit, for the TTL of a key, which may come from time.Until.
// It accepts 1 ns, which means "at once".
func LacksUnit(ttl time.Duration) bool { return ttl > 1 && ttl < minKeyTTL }

// Remaining returns a computed TTL, or 1 ns if [LacksUnit] would reject it.
func Remaining(ttl time.Duration) time.Duration {
	if LacksUnit(ttl) {
		return time.Nanosecond
	}
	return ttl
}
