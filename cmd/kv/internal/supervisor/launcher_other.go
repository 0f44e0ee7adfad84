//go:build !unix

package supervisor

import "errors"

// Spawn returns [errors.ErrUnsupported]: on this system the caller is the supervisor.
func Spawn([]string, string, func() error) error { return errors.ErrUnsupported }

// State reports that this process was not started by [Spawn].
func State() (state string, ok bool) { return "", false }
