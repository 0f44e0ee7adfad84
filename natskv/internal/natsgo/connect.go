package natsgo

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"reflect"
	"slices"
	"syscall"

	"github.com/nats-io/nats.go"
)

// ConnectLike opens another connection with the options of nc, to one of the servers that nc knows.
// The connection calls none of the program's handlers, and does not reconnect.
//
// The present server may be frozen, so the first round of attempts skips its address, which can be
// one of several behind a name. The second round includes it, because it can be that of a proxy.
func ConnectLike(nc *nats.Conn) (other *nats.Conn, err error) {
	o := nc.Opts
	o.Url = ""
	o.AllowReconnect = false
	o.RetryOnFailedConnect = false
	o.ConnectedCB = nil
	o.ClosedCB = nil
	o.DisconnectedErrCB = func(*nats.Conn, error) {} // it takes precedence over DisconnectedCB
	o.DiscoveredServersCB = nil
	o.LameDuckModeHandler = nil
	o.ReconnectErrCB = nil
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // the default prints

	servers, present := nc.ServerPool(), nc.ConnectedUrl()
	if i := slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.String() == present }); i >= 0 {
		servers = slices.Concat(servers[i+1:], servers[:i+1]) // a custom dialer skips no address
	}
	_, err = nc.TLSConnectionState()
	hasTLS := err == nil
	err = nats.ErrNoServers
	for _, dialer := range []*net.Dialer{skipping(*o.Dialer, nc.ConnectedAddr()), o.Dialer} {
		o.Dialer = dialer
		for _, server := range servers {
			if other, err = connectTo(server, o, hasTLS); err == nil {
				return other, nil
			}
		}
	}
	return nil, err
}

// connectTo connects to one server of a pool. A cluster announces its servers by their addresses,
// and the pool has the name that the client expects in the certificate of each. It has that name
// also without TLS, where a TLSConfig would make the client demand TLS.
func connectTo(server nats.Server, o nats.Options, hasTLS bool) (*nats.Conn, error) {
	o.Servers = []string{server.URL.String()}
	var name string
	if hasTLS && readField(reflect.ValueOf(&server), "tlsName", &name) && name != "" {
		o.TLSConfig = cmp.Or(o.TLSConfig.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		o.TLSConfig.ServerName = cmp.Or(o.TLSConfig.ServerName, name)
	}
	return o.Connect()
}

// skipping returns a dialer that is like d, but fails at once for one address.
func skipping(d net.Dialer, skipped string) *net.Dialer {
	like := d
	like.ControlContext = func(ctx context.Context, network, address string, c syscall.RawConn) error {
		switch {
		case address == skipped:
			return errors.New("the address is that of the present server")
		case d.ControlContext != nil:
			return d.ControlContext(ctx, network, address, c)
		case d.Control != nil:
			return d.Control(network, address, c)
		}
		return nil
	}
	return &like
}
