//go:build unix

package server

import (
	"errors"
	"net"
	"syscall"
)

// reservedDescriptors are kept free for the database, which cannot write without them.
const reservedDescriptors = 64

// errTooManyConnections has the message of nats-server, which clients recognize.
var errTooManyConnections = errors.New("maximum connections exceeded")

// checkDescriptors rejects a new connection that uses one of the reserved file descriptors. A new
// descriptor has the lowest free number, so its number shows how many are in use.
func checkDescriptors(conn net.Conn) error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return nil
	}
	fd, ok := descriptorOf(conn)
	if ok && uint64(fd)+reservedDescriptors > uint64(limit.Cur) { //nolint:unconvert // signed on some systems
		return errTooManyConnections
	}
	return nil
}

func descriptorOf(conn net.Conn) (fd uintptr, ok bool) {
	c, ok := conn.(syscall.Conn)
	if !ok {
		return 0, false
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, false
	}
	err = raw.Control(func(descriptor uintptr) { fd = descriptor })
	return fd, err == nil
}
