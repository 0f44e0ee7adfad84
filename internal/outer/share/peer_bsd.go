//go:build darwin || freebsd

package share

import "golang.org/x/sys/unix"

func peerOf(fd int) (uid uint32, ok bool) {
	peer, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return 0, false
	}
	return peer.Uid, true
}
