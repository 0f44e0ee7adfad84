//go:build unix

package server_test

import (
	"bufio"
	"net"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A lastListener accepts connections that seem to have the last file descriptor.
type lastListener struct{ net.Listener }

func (l lastListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return lastConn{conn}, err
}

type lastConn struct{ net.Conn }

func (c lastConn) SyscallConn() (syscall.RawConn, error) { return lastFile{}, nil }

type lastFile struct{ syscall.RawConn }

func (lastFile) Control(f func(uintptr)) error {
	var limit syscall.Rlimit
	err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit)
	f(uintptr(limit.Cur - 1))
	return err
}

// Clients do not take the last file descriptors, which the database needs for writes.
func TestLastFilesBelongToDatabase(t *testing.T) {
	s := natskv.NewServer(kv.New())
	defer s.Close()
	cut := make(chan error, 1)
	s.OnCut(func(client string, reason error) { cut <- reason })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	go func() { _ = s.Serve(lastListener{l}) }()
	conn, err := net.Dial("tcp", l.Addr().String()) // the greeting of a client could come too late on a busy machine
	require.NoError(t, err)
	defer conn.Close()
	lines := bufio.NewScanner(conn)
	for range 2 { // the first is the info
		require.True(t, lines.Scan(), lines.Err())
	}
	require.Equal(t, "-ERR 'maximum connections exceeded'", lines.Text())
	require.EqualError(t, <-cut, "maximum connections exceeded")
}
