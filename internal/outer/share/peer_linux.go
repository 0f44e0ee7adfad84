package share

import "golang.org/x/sys/unix"

func peerOf(fd int) (uid uint32, ok bool) {
	peer, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return 0, false
	}
	return peer.Uid, true
}
