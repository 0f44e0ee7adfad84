//go:build !unix

package bench

import "time"

var processStart = time.Now()

// cpuTime returns the wall-clock time in place of the CPU time that the process has used.
func cpuTime() time.Duration { return time.Since(processStart) }
