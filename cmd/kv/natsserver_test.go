package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/proxy"
)

// startNATS starts a real server with JetStream on a free port. The configuration adds to that.
func startNATS(t testing.TB, config string) *natsserver.Server {
	t.Helper()
	return startNATSIn(t, t.TempDir(), config)
}

// startNATSIn is startNATS with the directory for the streams.
func startNATSIn(t testing.TB, dir, config string) *natsserver.Server {
	t.Helper()
	options, err := natsserver.ProcessConfigFile(tempFile(t, "nats.conf", config))
	require.NoError(t, err)
	options.Host = "127.0.0.1"
	options.Port = natsserver.RANDOM_PORT
	options.JetStream = true
	options.StoreDir = dir
	options.NoSigs = true
	options.AuthTimeout = time.Minute.Seconds()
	options.TLSTimeout = time.Minute.Seconds()
	s, err := natsserver.NewServer(options)
	require.NoError(t, err)
	s.Start()
	t.Cleanup(func() {
		stopNATS(s)
		// Shutdown does not wait for every goroutine that writes to the directory.
		require.Eventually(t, func() bool { return os.RemoveAll(dir) == nil }, time.Minute, time.Millisecond)
	})
	require.True(t, s.ReadyForConnections(time.Minute))
	return s
}

func stopNATS(s *natsserver.Server) {
	s.Shutdown()
	s.WaitForShutdown()
}

func tempFile(t testing.TB, name, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// newCertificate writes a self-signed certificate for 127.0.0.1, which suits a server, a client
// and their certificate authority.
func newCertificate(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	template.Subject.CommonName = rand.Text()
	cert, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	require.NoError(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	encode := func(kind string, der []byte) string {
		return tempFile(t, "file.pem", string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})))
	}
	return encode("CERTIFICATE", cert), encode("PRIVATE KEY", private)
}

// tlsConfig returns the TLS section of a server configuration.
func tlsConfig(cert, key, more string) string {
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q, %s }", filepath.ToSlash(cert), filepath.ToSlash(key), more)
}

// linkTo returns a link that leads to a server.
func linkTo(t *testing.T, s *natsserver.Server) *proxy.Switch {
	t.Helper()
	link := proxy.NewSwitch(t)
	link.Forward(s.Addr().String())
	return link
}
