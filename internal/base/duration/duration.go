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
