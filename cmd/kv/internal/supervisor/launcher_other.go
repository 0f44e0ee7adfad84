//go:build !unix

package supervisor

import "errors"

// Spawn returns [errors.ErrUnsupported]: on this system the caller is the supervisor.
func Spawn([]string, func() error) error { return errors.ErrUnsupported }

// IsSpawned reports that this process was not started by [Spawn].
func IsSpawned() bool { return false }
