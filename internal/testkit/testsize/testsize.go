// Package testsize keeps "go test" quick. By default the slowest tests run fewer seeds and variants,
// and those that write much or install other programs are skipped. The environment variable
// REVKV_FULL_TESTS runs them all, and .ci/long sets it. Only tests import this package.
package testsize

import (
	"os"
	"runtime/debug"
	"testing"
)

// Most tests have small heaps. Collecting garbage less often saves a fifth of their time.
func init() {
	if os.Getenv("GOGC") == "" {
		debug.SetGCPercent(400)
	}
}

func isFull() bool { return os.Getenv("REVKV_FULL_TESTS") != "" }

// Pick returns full if REVKV_FULL_TESTS is set, and otherwise quick.
func Pick[T any](quick, full T) T {
	if isFull() {
		return full
	}
	return quick
}

// Only returns all variants if REVKV_FULL_TESTS is set, and otherwise the quick ones.
func Only[T any](variants map[string]T, quick ...string) map[string]T {
	some := map[string]T{}
	for _, name := range quick {
		variant, found := variants[name]
		if !found {
			panic("testsize: no variant " + name)
		}
		some[name] = variant
	}
	return Pick(some, variants)
}

// SkipUnlessFull skips the test unless REVKV_FULL_TESTS is set. .ci/skips expects its message.
func SkipUnlessFull(t testing.TB) {
	t.Helper()
	if !isFull() {
		t.Skip("needs REVKV_FULL_TESTS")
	}
}

// SkipIfShort skips the test under the flag -short. .ci/skips expects its message.
func SkipIfShort(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() {
		t.Skip("not with -short: " + reason)
	}
}
