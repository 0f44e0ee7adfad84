package backend

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/jsm.go/natscontext"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/cmd/kv/internal/secret"
)

const (
	requestTimeout = 5 * time.Second        // the default of ConnectOptions.Timeout
	retryInterval  = 250 * time.Millisecond // between attempts to reconnect, with Follow
	pingInterval   = 5 * time.Second        // with Follow; two missed pings end a connection
	maxReconnects  = 3                      // without Follow
)

// ConnectOptions say how to reach a NATS server. URL or Context is required. Every other field
// that is set overrides the corresponding setting of the context.
type ConnectOptions struct {
	URL        string // one address, or several separated by commas
	Context    string // the name of a context of the nats tool, or the absolute path of its file
	DefaultURL string // for a context without an address

	// Each credential can also be a reference, such as env://NAME.
	User, Password string
	Token          string
	Creds          string // a file with a JWT and its seed
	NKey           string // a file with a seed
	JWT, Seed      string

	TLSCA, TLSCert, TLSKey string // PEM files
	TLSFirst               bool   // shake hands before the server sends its INFO

	Domain      string // of JetStream
	APIPrefix   string // of a JetStream API that another account exports
	InboxPrefix string
	SocksProxy  string
	Name        string        // of the connection
	Timeout     time.Duration // for connecting, and for each request

	// Follow is for commands that run until they are interrupted. The client reconnects
	// indefinitely, and replicas stay current. Without it a replica is a snapshot, and
	// Server.Engine can be called once for each bucket.
	Follow bool
}

// HasIdentity reports whether the options say who connects. A password or a seed alone does not.
func (o ConnectOptions) HasIdentity() bool { return o.User+o.Token+o.Creds+o.NKey+o.JWT != "" }

// Connect connects to a server.
func Connect(o ConnectOptions) (*Server, error) {
	context, err := o.resolve()
	if err != nil {
		return nil, err
	}
	if err := checkServers(context.ServerURL()); err != nil {
		return nil, err
	}
	opts, err := o.allOptions(context)
	if err != nil {
		return nil, err
	}
	conn, err := nats.Connect(context.ServerURL(), append(opts, requireJWT)...)
	if _, invalid := errors.AsType[*url.Error](err); invalid {
		return nil, errInvalidAddress
	}
	if err != nil {
		return nil, err
	}
	s, err := newServer(conn, apiPrefix(context), o.Follow)
	if err != nil {
		conn.Close()
	}
	return s, err
}

// allOptions reads the credentials, and returns all options of the NATS client.
func (o ConnectOptions) allOptions(context *natscontext.Context) ([]nats.Option, error) {
	opts, err := context.NATSOptions(o.clientOptions()...)
	if err != nil {
		return nil, fmt.Errorf("reading the %s: %w", credentialName(context), err)
	}
	if o.User == "" || o.Creds+o.NKey+o.JWT == "" {
		return opts, nil
	}
	// A context with a user ignores its keys, but an authorization callout can need both.
	keys := ConnectOptions{URL: context.ServerURL(), Creds: o.Creds, NKey: o.NKey, JWT: o.JWT, Seed: o.Seed}
	keyContext, err := keys.resolve()
	if err != nil {
		return nil, err
	}
	return keyContext.NATSOptions(opts...)
}

// credentialName describes the credentials of a context for a message.
func credentialName(context *natscontext.Context) string {
	if nkey := context.NKey(); context.User()+context.Creds() == "" && secret.IsLocation(nkey) {
		return "nkey in " + strings.TrimPrefix(nkey, "file://")
	}
	return "credentials"
}

// apiPrefix returns the prefix of the subjects of the JetStream API, or "" for the default.
func apiPrefix(context *natscontext.Context) string {
	switch {
	case context.JSDomain() != "":
		return "$JS." + context.JSDomain() + ".API."
	case context.JSAPIPrefix() != "":
		return strings.TrimSuffix(context.JSAPIPrefix(), ".") + "."
	}
	return ""
}

// clientOptions returns the options of the NATS client that a context lacks.
func (o ConnectOptions) clientOptions() []nats.Option {
	opts := []nats.Option{
		nats.Name(cmp.Or(o.Name, "kv")),
		nats.Timeout(cmp.Or(o.Timeout, requestTimeout)),
		nats.MaxReconnects(maxReconnects),
		nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}), // see Server.explain
	}
	if o.Follow {
		opts = append(opts,
			nats.MaxReconnects(-1),
			nats.ReconnectWait(retryInterval),
			nats.ReconnectJitter(retryInterval/2, retryInterval/2),
			nats.PingInterval(pingInterval),
		)
	}
	return opts
}

// errInvalidAddress replaces the errors of package url, which quote parts of a password.
var errInvalidAddress = errors.New("an address is invalid; in a password or a token, " +
	"write special characters in percent-encoding, such as %2F for /")

// checkServers rejects addresses with which the client would reach an unintended server: its
// default in place of a missing address or port, or a host that is a part of the credentials.
func checkServers(list string) error {
	servers := splitServers(list)
	if len(servers) == 0 {
		return errors.New("no server address is configured")
	}
	for _, server := range servers {
		if _, rest, hasScheme := strings.Cut(server, "://"); hasScheme {
			server = rest
		}
		credentials := server[:max(strings.LastIndex(server, "@"), 0)]
		switch {
		case strings.HasSuffix(server, ":"):
			return errors.New("a server address has no port after its colon")
		case strings.ContainsAny(credentials, "/?#"):
			return errInvalidAddress
		}
	}
	return nil
}

func splitServers(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// HasAddress reports whether the connection was made with the given addresses.
func (s *Server) HasAddress(list string) bool {
	return slices.EqualFunc(s.conn.Opts.Servers, splitServers(list), func(a, b string) bool {
		return strings.TrimPrefix(a, "nats://") == strings.TrimPrefix(b, "nats://")
	})
}

// newServer returns the backend for a connection. Requests get the timeout of the connection.
func newServer(conn *nats.Conn, apiPrefix string, follow bool) (*Server, error) {
	s := &Server{
		conn: conn, apiPrefix: apiPrefix, timeout: conn.Opts.Timeout, follow: follow,
		replicas: map[string]*replica{},
	}
	timeout := jetstream.WithDefaultTimeout(s.timeout)
	var err error
	if apiPrefix == "" {
		s.js, err = jetstream.New(conn, timeout)
	} else {
		s.js, err = jetstream.NewWithAPIPrefix(conn, apiPrefix, timeout)
	}
	if err != nil {
		return nil, err
	}
	s.push, err = conn.JetStream(nats.APIPrefix(apiPrefix), nats.MaxWait(s.timeout))
	return s, err
}
