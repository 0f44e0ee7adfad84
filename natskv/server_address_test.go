package natskv_test

import (
	"fmt"
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/memstore"
)

// A namedListener only reports an address. It has no socket.
type namedListener struct {
	address  net.Addr
	isClosed bool
}

func (l *namedListener) Addr() net.Addr            { return l.address }
func (l *namedListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }

func (l *namedListener) Close() error {
	l.isClosed = true
	return nil
}

func TestServeNeedsCredentialsBeyondLoopback(t *testing.T) {
	tcp := func(ip string) net.Addr { return &net.TCPAddr{IP: net.ParseIP(ip), Port: 4222} }
	for address, isPublic := range map[net.Addr]bool{
		tcp(""): true, tcp("::"): true, tcp("0.0.0.0"): true, tcp("192.0.2.1"): true,
		tcp("127.0.0.1"): false, tcp("::1"): false, &net.UnixAddr{Net: "unix", Name: "a:b"}: false,
	} {
		s := natskv.NewServer(kv.New())
		l := &namedListener{address: address}
		if err := s.Serve(l); isPublic {
			assert.ErrorIs(t, err, kv.ErrInvalidOption, address)
			assert.ErrorContains(t, err, "RequireAuth", address)
		} else {
			assert.ErrorIs(t, err, net.ErrClosed, address)
		}
		assert.True(t, l.isClosed, address)

		require.NoError(t, s.RequireAuth(natskv.Credentials{Token: "secret"}))
		assert.ErrorIs(t, s.Serve(&namedListener{address: address}), net.ErrClosed, address)
		s.Close()
	}
}

func TestServeDoesNotOpenFilesToEveryLocalUser(t *testing.T) {
	dir := t.TempDir()
	writer, err := kv.Open(dir)
	require.NoError(t, err)
	defer writer.Close()
	snapshot, err := kv.OpenReadOnly(dir)
	require.NoError(t, err)
	defer snapshot.Close()
	live, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	defer live.Close()
	custom, err := kv.OpenBackend(memstore.New())
	require.NoError(t, err)
	defer custom.Close()

	loopback, public := &net.TCPAddr{IP: net.IPv6loopback, Port: 4222}, &net.TCPAddr{Port: 4222}
	for _, db := range []*kv.DB{writer, snapshot, live, custom} {
		s := natskv.NewServer(db)
		serve := func(address net.Addr) error { return s.Serve(&namedListener{address: address}) }
		assert.ErrorIs(t, serve(loopback), kv.ErrInvalidOption)
		assert.ErrorContains(t, serve(&net.UnixAddr{Net: "unix", Name: "@abstract"}), "AllowAnyone")
		assert.ErrorIs(t, serve(&net.UnixAddr{Net: "unix", Name: "file"}), net.ErrClosed)
		s.AllowAnyone()
		assert.ErrorIs(t, serve(loopback), net.ErrClosed)
		assert.ErrorIs(t, serve(public), kv.ErrInvalidOption)
		s.Close()
	}
}

func TestCredentialsPrintNoSecret(t *testing.T) {
	c := natskv.Credentials{Token: "secret", User: "secret", Password: "secret"}
	assertPrints(t, "natskv.Credentials", c)
	assertPrints(t, "natskv.Credentials", &c)
	for _, verb := range []string{"%+v", "%#v", "%q", "%d"} {
		assert.NotContains(t, fmt.Sprintf(verb, struct{ C natskv.Credentials }{c}), "secret", verb)
	}
}
