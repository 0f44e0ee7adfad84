//go:build !linux

package loopback

import "errors"

func limitFileSize(int, uint64) error { return errors.ErrUnsupported }
