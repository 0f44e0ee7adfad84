package share

import (
	"net"
	"strconv"
	"syscall"
)

// PeerUID returns the effective user ID with which a client has connected, or "" if the system does
// not tell.
func PeerUID(conn net.Conn) (uid string) {
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return ""
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return ""
	}
	_ = raw.Control(func(fd uintptr) { // after an error, uid is empty
		if id, ok := peerOf(int(fd)); ok {
			uid = strconv.FormatUint(uint64(id), 10)
		}
	})
	return uid
}
