//go:build !unix

package fdlimit

import "math"

func limit() int { return math.MaxInt32 }
