//go:build !linux

package load

import "math"

// availableMemory sets no limit: only Linux is asked for its limits.
func availableMemory() (memory, addresses int64) { return math.MaxInt64, math.MaxInt64 }
