package timeline

import (
	"fmt"
	"os"
	"runtime"
	"time"
)

// This file has what the cleanup of a test must know beyond Failed.

// isPanicking reports whether the caller runs during a panic. Package testing runs the cleanups of
// such a test before it marks the test as failed.
func isPanicking() bool {
	const maxDepth = 128 // from a cleanup to the panic
	var callers [maxDepth]uintptr
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers[:])])
	for {
		frame, more := frames.Next()
		if frame.Function == "runtime.gopanic" {
			return true
		}
		if !more {
			return false
		}
	}
}

// PrintIfLogIsLost prints a text to standard error if the caller panics in a testing/synctest bubble,
// and reports whether it has. Package testing shows the log of such a test only with -v.
func PrintIfLogIsLost(text string) bool {
	now := time.Now()
	inBubble := now == now.Round(0) // its clock has no monotonic reading
	if !inBubble || !isPanicking() {
		return false
	}
	fmt.Fprintln(os.Stderr, text)
	return true
}

// ignoreMissingMethod is deferred before calls of a Test. Outside of go test, a program can pass a
// struct that embeds a nil testing.TB, and implements only Helper, Cleanup and Fatal.
func ignoreMissingMethod() {
	p := recover()
	if _, isRuntimeError := p.(runtime.Error); p != nil && !isRuntimeError {
		panic(p)
	}
}

// nameOf returns the name of a test, or "" if it lacks the method.
func nameOf(test Test) string {
	defer ignoreMissingMethod()
	return test.Name()
}
