// Package tester starts natskv servers for the tests of the NATS client. It has the place and the API
// of the package that starts nats-servers for them, as far as its tests of key-value buckets need it.
package tester

import (
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

type Client struct{}

func New(testing.TB, string) *Client { return &Client{} }

func (*Client) Close(testing.TB) {}

func (*Client) WaitForJetStream(testing.TB, *nats.Conn) {}

// An Instance is a running server.
type Instance struct {
	Servers []Address
	TLS     *struct{ CAPEM, ClientCertPEM, ClientKeyPEM string }

	server *natskv.Server
}

// unusedURL is never dialed, because clients connect within the process.
const unusedURL = "nats://127.0.0.1:0"

type Address struct {
	URL   string
	Ports map[string]int
}

// A CreateOption configures a server. Servers here have no options, so a test that uses one fails.
type CreateOption string

func WithAccounts(string) CreateOption             { return "accounts" }
func WithAuthorization(string) CreateOption        { return "authorization" }
func WithSystemAccount(string) CreateOption        { return "a system account" }
func WithJetStream(string) CreateOption            { return "a domain" }
func WithLeafNode(string) CreateOption             { return "a leaf node" }
func WithGeneratedTLS(opts ...TLSOpt) CreateOption { return "TLS" }

type TLSOpt struct{}

func TLSSANs(...string) TLSOpt { return TLSOpt{} }

func (*Client) CreateServer(t testing.TB, _ bool, opts ...CreateOption) *Instance {
	t.Helper()
	for _, o := range opts {
		t.Fatalf("unsupported: %s", o)
	}
	return &Instance{Servers: []Address{{URL: unusedURL}}, server: natskv.NewServer(kv.New())}
}

func (*Client) CreateCluster(t testing.TB, _ int, _ bool, _ ...CreateOption) *Instance {
	t.Helper()
	t.Fatal("unsupported: a cluster")
	return nil
}

// InProcessConn implements nats.InProcessConnProvider.
func (i *Instance) InProcessConn() (net.Conn, error) {
	conn, err := i.server.InProcessConn()
	return &slowConn{Conn: conn}, err
}

// A slowConn takes time to receive much data. Otherwise a listing in a bubble would end before the
// purge with which a test interrupts it. The first bytes take no time, because another test waits
// for a response in a busy loop, which stops the clock.
type slowConn struct {
	net.Conn
	received int
}

func (c *slowConn) Read(p []byte) (int, error) {
	const instantBytes, perByte = 100_000, 20 * time.Nanosecond
	n, err := c.Conn.Read(p)
	c.received += n
	if c.received > instantBytes {
		time.Sleep(time.Duration(n) * perByte)
	}
	return n, err
}

func (i *Instance) Destroy(testing.TB) { i.server.Close() }

func (*Instance) StopServer(testing.TB, Address) {}
