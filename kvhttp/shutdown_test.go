package kvhttp_test

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// serveStream starts a server in a bubble, and returns it with the body of an event stream.
func serveStream(t *testing.T, b *kv.Bucket, http2 bool) (*http.Server, io.Reader) {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(!http2)
	protocols.SetUnencryptedHTTP2(http2)
	listener := make(pipes)
	server := &http.Server{Handler: &kvhttp.Handler{Bucket: b}, Protocols: protocols}
	go func() { _ = server.Serve(listener) }()
	client, conn := net.Pipe()
	listener <- conn
	t.Cleanup(func() { _ = client.Close() })
	transport := &http.Transport{
		Protocols:   protocols,
		HTTP2:       &http.HTTP2Config{MaxReceiveBufferPerStream: 1 << 16},
		DialContext: func(context.Context, string, string) (net.Conn, error) { return client, nil },
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/", nil)
	require.NoError(t, err)
	r.Header.Set("Accept", "text/event-stream")
	response, err := transport.RoundTrip(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return server, response.Body
}

func TestShutdownClosesAStreamThatIsNotRead(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		for _, size := range []int{0, 1 << 20} { // the end of the response blocks, or an event
			synctest.Test(t, func(t *testing.T) {
				b := newBucket(t, kv.New(), kv.Config{})
				server, _ := serveStream(t, b, http2)
				_, err := b.Put(t.Context(), "k", make([]byte, size))
				require.NoError(t, err)
				synctest.Wait()

				grace, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.NoError(t, server.Shutdown(grace), "HTTP/2 %t, %d bytes", http2, size)
			})
		}
	}
}

func TestShutdownCompletesAStreamThatIsRead(t *testing.T) {
	for _, http2 := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			server, body := serveStream(t, newBucket(t, kv.New(), kv.Config{}), http2)
			read := make(chan error, 1)
			go func() {
				_, err := io.ReadAll(body)
				read <- err
			}()
			synctest.Wait()
			require.NoError(t, server.Shutdown(t.Context()))
			require.NoError(t, <-read)
		})
	}
}
