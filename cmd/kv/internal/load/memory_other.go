//go:build !linux

package load

import "math"

// availableMemory sets no limit, because these systems extend their swap space on demand.
func availableMemory() int64 { return math.MaxInt64 }
