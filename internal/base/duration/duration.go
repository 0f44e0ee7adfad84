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

// IsUsualSeconds is a narrower test than CheckUnit, for a duration that may come from time.Until. It
// reports whether d is a usual number of seconds: up to an hour, or whole hours. Those values cover 31 µs
// in total. 1 ns is not among them, because it means "at once".
func IsUsualSeconds(d time.Duration) bool {
	const hour = 3600
	return d > 1 && (d < hour || d%hour == 0) && CheckUnit(d) != ""
}
