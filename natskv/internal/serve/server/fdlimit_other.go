//go:build !unix

package server

import "net"

// checkDescriptors returns nil: the system has no limit of open files that connections reach.
func checkDescriptors(net.Conn) error { return nil }
