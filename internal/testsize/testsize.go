// Package testsize keeps "go test ./..." quick. By default the slowest tests run fewer seeds and
// variants. The scripts in .ci set the environment variable REVKV_FULL_TESTS, which runs them all.
// Only tests import this package.
package testsize

import (
	"os"
	"runtime/debug"
)

// Most tests have small heaps. Collecting garbage less often saves a fifth of their time.
func init() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}

// Pick returns full if REVKV_FULL_TESTS is set, and otherwise quick.
func Pick[T any](quick, full T) T {
	if os.Getenv("REVKV_FULL_TESTS") != "" {
		return full
	}
	return quick
}
