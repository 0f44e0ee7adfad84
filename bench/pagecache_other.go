//go:build !linux

package bench

import "errors"

func bytesRead() (int64, error) { return 0, errors.ErrUnsupported }
func dropPages(string) error    { return errors.ErrUnsupported }
