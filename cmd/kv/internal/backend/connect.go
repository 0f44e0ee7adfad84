package backend

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/natscontext"
)

const (
	requestTimeout = 5 * time.Second        // for connecting, and for each request
	retryInterval  = 250 * time.Millisecond // between attempts of a follower to reconnect
	pingInterval   = 5 * time.Second        // of a follower; two missed pings end a connection
	maxReconnects  = 3                      // of a command that is not a follower
)

// ConnectOptions say how to reach a NATS server. URL or Context is required. Every other field
// that is set overrides the corresponding setting of the context.
type ConnectOptions struct {
	URL     string // one address, or several separated by commas
	Context string // the name of a context of the nats tool, or the absolute path of its file

	User, Password string
	Token          string
	Creds          string // a file with a JWT and its seed
	NKey           string // a file with a seed

	TLSCA, TLSCert, TLSKey string // PEM files
	TLSFirst               bool   // shake hands before the server sends its INFO

	Domain string // of JetStream

	// Follow is for commands that run until they are interrupted. The client reconnects
	// indefinitely, and replicas stay current. Without it a replica is a snapshot, and
	// Server.Engine can be called once for each bucket.
	Follow bool
}

// Connect connects to a server.
func Connect(o ConnectOptions) (*Server, error) {
	opts, err := o.clientOptions()
	if err != nil {
		return nil, err
	}
	var conn *nats.Conn
	var settings natscontext.Settings
	if o.Context != "" {
		conn, settings, err = natscontext.Connect(o.Context, opts...)
	} else {
		conn, err = nats.Connect(o.URL, opts...)
	}
	if err != nil {
		return nil, err
	}
	s, err := newServer(conn, o.apiPrefix(settings), o.Follow)
	if err != nil {
		conn.Close()
	}
	return s, err
}

// apiPrefix returns the prefix of the subjects of the JetStream API, or "" for the default.
func (o ConnectOptions) apiPrefix(context natscontext.Settings) string {
	switch {
	case o.Domain != "":
		return "$JS." + o.Domain + ".API."
	case context.JSDomain != "":
		return "$JS." + context.JSDomain + ".API."
	case context.JSAPIPrefix != "":
		return strings.TrimSuffix(context.JSAPIPrefix, ".") + "."
	}
	return ""
}

// clientOptions returns the options of the NATS client. They apply after those of a context.
func (o ConnectOptions) clientOptions() ([]nats.Option, error) {
	opts := []nats.Option{
		nats.Name("kv"),
		nats.Timeout(requestTimeout),
		nats.MaxReconnects(maxReconnects),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), // see Server.explain
		o.setServers,
		o.setCredentials,
	}
	if o.Follow {
		opts = append(opts,
			nats.MaxReconnects(-1),
			nats.ReconnectWait(retryInterval),
			nats.ReconnectJitter(retryInterval/2, retryInterval/2),
			nats.PingInterval(pingInterval),
		)
	}
	if o.Creds != "" {
		opts = append(opts, nats.UserCredentials(o.Creds))
	}
	if o.NKey != "" {
		nkey, err := nats.NkeyOptionFromSeed(o.NKey)
		if err != nil {
			return nil, fmt.Errorf("reading the nkey in %s: %w", o.NKey, err)
		}
		opts = append(opts, nkey)
	}
	if o.TLSCA != "" {
		opts = append(opts, nats.RootCAs(o.TLSCA))
	}
	if o.TLSCert != "" {
		opts = append(opts, nats.ClientCert(o.TLSCert, o.TLSKey))
	}
	if o.TLSFirst {
		opts = append(opts, nats.TLSHandshakeFirst())
	}
	return opts, nil
}

// setServers replaces the addresses of a context with o.URL. It rejects a missing address or
// port, for which the client would substitute its default and so reach an unintended server.
func (o ConnectOptions) setServers(client *nats.Options) error {
	if o.URL != "" {
		client.Servers = strings.Fields(strings.ReplaceAll(o.URL, ",", " "))
	}
	if len(client.Servers) == 0 {
		return errors.New("no server address is configured")
	}
	for _, server := range client.Servers {
		if strings.HasSuffix(server, ":") {
			return errors.New("a server address has no port after its colon")
		}
	}
	return nil
}

// setCredentials replaces the credentials of a context, so that two identities are never mixed.
// A password alone replaces only the password.
func (o ConnectOptions) setCredentials(client *nats.Options) error {
	if o.User != "" || o.Token != "" || o.Creds != "" || o.NKey != "" {
		client.User = o.User
		client.Password = ""
		client.Token = o.Token
		client.Nkey = ""
		client.UserJWT = nil
		client.SignatureCB = nil
	}
	if o.Password != "" {
		client.Password = o.Password
	}
	return nil
}

// newServer returns the backend for a connection.
func newServer(conn *nats.Conn, apiPrefix string, follow bool) (*Server, error) {
	s := &Server{conn: conn, apiPrefix: apiPrefix, follow: follow, replicas: map[string]*replica{}}
	timeout := jetstream.WithDefaultTimeout(requestTimeout)
	var err error
	if apiPrefix == "" {
		s.js, err = jetstream.New(conn, timeout)
	} else {
		s.js, err = jetstream.NewWithAPIPrefix(conn, apiPrefix, timeout)
	}
	if err != nil {
		return nil, err
	}
	s.push, err = conn.JetStream(nats.APIPrefix(apiPrefix))
	return s, err
}
