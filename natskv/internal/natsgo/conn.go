package natsgo

import (
	"cmp"
	"crypto/tls"
	"net"
	"net/url"
	"reflect"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// maxWrappers limits the search of Conn, because wrappers can form a cycle.
const maxWrappers = 16

// Conn returns the connection of a bucket of the client, also through wrappers that embed
// jetstream.KeyValue. It returns nil for other buckets.
//
// A server reports a forbidden request only to the connection, and the request times out. The
// client offers no way from a bucket to its connection, so Conn reads the fields js and conn.
func Conn(b jetstream.KeyValue) *nats.Conn {
	v := reflect.ValueOf(b)
	for range maxWrappers {
		inner := fieldOf(v, "KeyValue")
		if !inner.IsValid() {
			break
		}
		v = inner
	}
	conn := fieldOf(fieldOf(v, "js"), "conn")
	if !conn.IsValid() || conn.Type() != reflect.TypeFor[*nats.Conn]() {
		return nil
	}
	return (*nats.Conn)(conn.UnsafePointer())
}

// fieldOf returns a field of the struct that v is or refers to, or the zero Value.
func fieldOf(v reflect.Value, name string) reflect.Value {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	v = reflect.Indirect(v)
	if v.Kind() != reflect.Struct {
		return reflect.Value{}
	}
	f, ok := v.Type().FieldByName(name)
	if !ok {
		return reflect.Value{}
	}
	field, _ := v.FieldByIndexErr(f.Index) // the zero Value if an embedded pointer is nil
	return field
}

// ConnectLike opens another connection with the options and the dialer of nc, to one of the servers that
// nc knows. It tries the present one last. The connection calls none of the program's handlers, and does
// not reconnect.
func ConnectLike(nc *nats.Conn) (*nats.Conn, error) {
	o := nc.Opts
	if present, err := url.Parse(nc.ConnectedUrl()); err == nil && o.InProcessServer == nil {
		o.Url = ""
		o.Servers = nil
		for _, server := range nc.Servers() {
			if u, err := url.Parse(server); err == nil && u.Host != present.Host {
				u.User = present.User // the list omits credentials
				o.Servers = append(o.Servers, u.String())
			}
		}
		o.Servers = append(o.Servers, present.String())
	}
	if state, err := nc.TLSConnectionState(); err == nil && state.ServerName != "" {
		o.TLSConfig = withServerName(o.TLSConfig, state.ServerName, o.Servers)
	}
	o.NoRandomize = true
	o.AllowReconnect = false
	o.RetryOnFailedConnect = false
	o.ConnectedCB = nil
	o.ClosedCB = nil
	o.DisconnectedErrCB = func(*nats.Conn, error) {} // it takes precedence over DisconnectedCB
	o.DiscoveredServersCB = nil
	o.LameDuckModeHandler = nil
	o.ReconnectErrCB = nil
	o.AsyncErrorCB = func(*nats.Conn, *nats.Subscription, error) {} // the default prints
	return o.Connect()
}

// withServerName returns the configuration for the first of some servers. A cluster announces its servers
// by their addresses, and the client expects of these the certificate of the server that it has named.
func withServerName(config *tls.Config, name string, servers []string) *tls.Config {
	if len(servers) == 0 || config != nil && config.ServerName != "" {
		return config
	}
	if first, err := url.Parse(servers[0]); err != nil || net.ParseIP(first.Hostname()) == nil {
		return config
	}
	config = cmp.Or(config.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
	config.ServerName = name
	return config
}
