//go:build !linux

package load

import "math"

// availableMemory sets no limit: only Linux is asked for its limits.
func availableMemory() int64 { return math.MaxInt64 }
