//go:build !linux && !darwin && !freebsd

package share

func peerOf(int) (uid uint32, ok bool) { return 0, false }
