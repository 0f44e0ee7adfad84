package natstest

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A program that needs TLS, an nkey and a domain in production runs on natskv with the same options
// and the same results.
func TestProductionOptions(t *testing.T) {
	user, err := nkeys.CreateUser()
	require.NoError(t, err)
	public, err := user.PublicKey()
	require.NoError(t, err)
	certificate, roots := selfSigned(t)
	s := startListening(t, &server.Options{
		Host: "127.0.0.1", Port: -1, NoLog: true, NoSigs: true, AuthTimeout: 60,
		JetStream: true, JetStreamDomain: "hub", StoreDir: t.TempDir(),
		Nkeys:     []*server.NkeyUser{{Nkey: public}},
		TLSConfig: &tls.Config{Certificates: []tls.Certificate{certificate}}, TLSHandshakeFirst: true, TLSTimeout: 60,
	})
	defer s.WaitForShutdown()
	defer s.Shutdown()

	url := "tls://" + s.Addr().String()
	opts := []nats.Option{
		nats.Nkey(public, user.Sign),
		nats.Secure(&tls.Config{}),
		nats.ClientTLSConfig(nil, func() (*x509.CertPool, error) { return roots, nil }),
		nats.TLSHandshakeFirst(),
		nats.Timeout(time.Minute),
		func(o *nats.Options) error { o.Servers = []string{url}; return nil },
	}
	want := useDomain(t, dial(t)(nats.Connect(url, opts...)))
	require.Equal(t, want, useDomain(t, dial(t)(natskv.Connect(kv.New(), opts...))))

	own := natskv.NewServer(kv.New())
	defer own.Close()
	require.Equal(t, want, useDomain(t, dial(t)(own.Connect(opts...))))
}

// useDomain uses a bucket through the domain "hub", with both APIs of the client.
func useDomain(t *testing.T, nc *nats.Conn) (results []string) {
	ctx := t.Context()
	note := func(values ...any) { results = append(results, fmt.Sprintln(values...)) }
	plain, err := nc.SubscribeSync("$KV.>")
	require.NoError(t, err)
	js, err := jetstream.NewWithDomain(nc, "hub", jetstream.WithDefaultTimeout(time.Minute))
	require.NoError(t, err)
	b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "B", History: 5})
	require.NoError(t, err)
	note(b.Create(ctx, "a", []byte("1")))
	note(b.Update(ctx, "a", []byte("2"), 1))
	note(b.Update(ctx, "a", []byte("stale"), 1))
	note(b.PutString(ctx, "b", "3"))
	note(b.Delete(ctx, "b"))
	note(b.Keys(ctx))
	e, err := b.Get(ctx, "a")
	require.NoError(t, err)
	note(string(e.Value()))
	m, err := plain.NextMsg(time.Minute)
	require.NoError(t, err)
	note(m.Subject)

	c, err := js.CreateConsumer(ctx, "KV_B", jetstream.ConsumerConfig{Durable: "worker"})
	require.NoError(t, err)
	job, err := c.Next()
	require.NoError(t, err)
	note(job.Subject(), job.DoubleAck(ctx))

	legacy, err := nc.JetStream(nats.Domain("hub"), nats.MaxWait(time.Minute))
	require.NoError(t, err)
	old, err := legacy.KeyValue("B")
	require.NoError(t, err)
	note(old.PutString("c", "4"))
	note(old.Keys())
	return results
}

func selfSigned(t *testing.T) (tls.Certificate, *x509.CertPool) {
	public, private, err := ed25519.GenerateKey(nil)
	require.NoError(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(time.Hour), IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	require.NoError(t, err)
	parsed, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, roots
}
