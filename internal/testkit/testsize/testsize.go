// Package testsize keeps "go test" quick. The tests have three sizes:
//
//	quick    the default: slow tests run few seeds and variants, and some are skipped
//	medium   with the environment variable REVKV_MEDIUM_TESTS, which .ci/run sets
//	full     with REVKV_FULL_TESTS, which .ci/long sets: all seeds and variants, and the tests that
//	         write much or install other programs
//
// Most tests need only two sizes, and use [Pick]. If the size that each change must pass takes more
// than a few tenths of a second, a test uses [Scale]. Only tests import this package.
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

// IsQuick reports whether the tests have their default size.
func IsQuick() bool { return os.Getenv("REVKV_MEDIUM_TESTS") == "" && !isFull() }

// Scale returns the argument for the size of the tests.
func Scale[T any](quick, medium, full T) T {
	if IsQuick() {
		return quick
	}
	return Pick(medium, full)
}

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

// Some is like Only, but returns all variants at the medium size too.
func Some[T any](variants map[string]T, quick ...string) map[string]T {
	return Scale(Only(variants, quick...), variants, variants)
}

// SkipIfQuick skips the test at the default size. .ci/skips expects its message. The step race of
// .ci/run has that size, so a test of concurrent calls should use Scale instead.
func SkipIfQuick(t testing.TB) {
	t.Helper()
	if IsQuick() {
		t.Skip("needs REVKV_MEDIUM_TESTS")
	}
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
