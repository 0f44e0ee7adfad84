//go:build !unix

package share

import (
	"io/fs"
	"net"
)

// On Windows the socket inherits the access rights of the directory, like the files of the buckets,
// and connecting requires the right to write it.

func belongsToWriter(string, fs.FileInfo) bool { return true }

func listenForWriters(_, address string) (net.Listener, error) {
	l, err := net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: address})
	if err != nil {
		return nil, err
	}
	l.SetUnlinkOnClose(false) // the address may be temporary
	return l, nil
}
