package jserr

import (
	"errors"
	"fmt"
)

// ErrUnknownOption is the cause of an UnsupportedError for an option of a newer client.
var ErrUnknownOption = errors.New("unknown option")

// An UnsupportedError is the internal form of natskv.UnsupportedError, which internal packages
// cannot import. Package natskv converts it before an error reaches the caller.
type UnsupportedError struct {
	What string
	Why  string
	Err  error // errors.ErrUnsupported or ErrUnknownOption
}

// Unsupported returns an UnsupportedError for a feature that needs a real server.
func Unsupported(what, why string) error {
	return &UnsupportedError{What: what, Why: why, Err: errors.ErrUnsupported}
}

func (e *UnsupportedError) Error() string {
	return fmt.Sprintf("natskv: %s: %v: %s", e.What, e.Err, e.Why)
}

// Unwrap returns Err, and errors.ErrUnsupported if Err is a different error.
func (e *UnsupportedError) Unwrap() []error {
	if e.Err == errors.ErrUnsupported {
		return []error{e.Err}
	}
	return []error{e.Err, errors.ErrUnsupported}
}
