//go:build !linux

package bench

import "time"

func block(d time.Duration) { time.Sleep(d) }
