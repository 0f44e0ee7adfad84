//go:build !linux && !darwin && !freebsd && !windows

package vfs

import (
	"errors"
	"math"
)

func free(string) (int64, error) { return 0, errors.ErrUnsupported }

func maxFile() int64 { return math.MaxInt64 }
