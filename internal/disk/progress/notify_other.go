//go:build !linux

package progress

import (
	"errors"
	"os"
)

func openEvents() (*os.File, error) { return nil, errors.ErrUnsupported }

func addWatch(*os.File, string) error { return errors.ErrUnsupported }
