// Package failure builds the errors of commands. Package cli derives the exit status from them.
package failure

import (
	"errors"
	"fmt"
	"slices"
)

// Hint appends a line of advice to an error.
func Hint(err error, format string, args ...any) error {
	return fmt.Errorf("%w\n%s", err, fmt.Sprintf(format, args...))
}

// IsAny reports whether err matches any of the causes.
func IsAny(err error, causes ...error) bool {
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// An Unchanged error stops a command that has nothing to do. The exit status is 0.
type Unchanged struct{ error }

// Unchangedf formats an Unchanged error.
func Unchangedf(format string, args ...any) error { return Unchanged{fmt.Errorf(format, args...)} }

// A Usage error reports an invalid command line.
type Usage struct{ error }

// Usagef formats a Usage error.
func Usagef(format string, args ...any) error { return Usage{fmt.Errorf(format, args...)} }

// WrittenBefore begins the line that says how much of a file was written before an error.
const WrittenBefore = "\nWritten before: "
