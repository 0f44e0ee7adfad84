package natsgo_test

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/internal/natsgo"
)

// A greeter is a server that only completes the handshake of a client.
type greeter struct {
	net.Listener
	accepted atomic.Int32
}

// startGreeter starts a server that announces some addresses. With a configuration, it requires TLS.
func startGreeter(t *testing.T, config *tls.Config, announced ...string) *greeter {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(func() { l.Close() })
	g := &greeter{Listener: l}
	greet := func(c net.Conn) {
		defer c.Close()
		info := fmt.Sprintf("INFO {\"version\":\"2.15.4\",\"tls_required\":%v,\"connect_urls\":%q}\r\n", config != nil, announced)
		_, _ = io.WriteString(c, info)
		if config != nil {
			c = tls.Server(c, config)
		}
		for lines := bufio.NewScanner(c); lines.Scan(); {
			if lines.Text() == "PING" {
				_, _ = io.WriteString(c, "PONG\r\n"+info) // the client ignores the addresses from before TLS
			}
		}
	}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			g.accepted.Add(1)
			go greet(c)
		}
	}()
	return g
}

// byName returns the address of the server with a host name.
func (g *greeter) byName() string {
	return strings.Replace(g.Addr().String(), "127.0.0.1", "localhost", 1)
}

// connectTwice connects to the first of some servers, and returns the result of ConnectLike.
func connectTwice(t *testing.T, urls string, opts ...nats.Option) *nats.Conn {
	nc, err := nats.Connect(urls, append(opts, nats.DontRandomize(), nats.Timeout(time.Minute))...)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	other, err := natsgo.ConnectLike(nc)
	require.NoError(t, err)
	t.Cleanup(other.Close)
	return other
}

func TestConnectLikeSkipsThePresentAddressAndKeepsTheURL(t *testing.T) {
	present, healthy := startGreeter(t, nil), startGreeter(t, nil)
	url := fmt.Sprintf("nats://ann:secret@%s/path", healthy.Addr())
	other := connectTwice(t, fmt.Sprintf("%s,%s,%s", present.Addr(), present.byName(), url))
	assert.Equal(t, url, other.ConnectedUrl())
	assert.EqualValues(t, 1, present.accepted.Load())
}

func TestConnectLikeFallsBackToThePresentAddress(t *testing.T) {
	proxy := startGreeter(t, nil)
	connectTwice(t, proxy.Addr().String())
	assert.EqualValues(t, 2, proxy.accepted.Load())
}

func TestConnectLikeReachesAnAnnouncedServer(t *testing.T) {
	issuer := httptest.NewTLSServer(http.NotFoundHandler())
	defer issuer.Close()
	for _, config := range []*tls.Config{nil, {Certificates: issuer.TLS.Certificates}} {
		var opts []nats.Option
		if config != nil {
			opts = append(opts, nats.Secure(&tls.Config{InsecureSkipVerify: true}))
		}
		healthy := startGreeter(t, config)
		present := startGreeter(t, config, healthy.Addr().String())
		for _, url := range []string{present.Addr().String(), present.byName()} {
			other := connectTwice(t, url, opts...)
			assert.Equal(t, healthy.Addr().String(), other.ConnectedAddr(), "%s, TLS: %v", url, config != nil)
		}
	}
}

func TestConnectLikeExpectsTheSameCertificateAsTheClient(t *testing.T) {
	issuer := httptest.NewTLSServer(http.NotFoundHandler())
	defer issuer.Close()
	config := &tls.Config{Certificates: issuer.TLS.Certificates}
	expectedName := func(urls string) string {
		state, err := connectTwice(t, urls, nats.Secure(&tls.Config{InsecureSkipVerify: true})).TLSConnectionState()
		require.NoError(t, err)
		return state.ServerName
	}
	healthy := startGreeter(t, config)
	assert.Equal(t, "localhost", expectedName(startGreeter(t, config, healthy.Addr().String()).byName()), "an announced address")
	assert.Empty(t, expectedName(fmt.Sprint(startGreeter(t, config).byName(), ",", healthy.Addr())), "an address that the program has named")
}
