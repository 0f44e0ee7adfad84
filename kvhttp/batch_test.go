package kvhttp_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/kvjson"
)

// fillBatches writes a value of each kind to enough keys for several batches, and returns the
// entries as json.Marshal writes them. Keys and revisions have the same order.
func fillBatches(t *testing.T, b *kv.Bucket) (entries []string) {
	values := []string{"", `{"a":"<b>&Zoë"}`, "line\r\n\x00\u2028", "\xff\x00"}
	for i := range 1000 {
		value := values[i%len(values)]
		if i == 500 {
			value = strings.Repeat("larger than a batch ", 5000)
		}
		var opts []kv.PutOption
		if i%3 == 0 {
			opts = append(opts, kv.Headers(map[string][]string{"by": {"<job>", "\xff"}, "A": {""}}))
		}
		key := fmt.Sprintf("k%04d", i)
		_, err := b.Put(t.Context(), key, []byte(value), opts...)
		require.NoError(t, err)
		e, err := b.Get(t.Context(), key)
		require.NoError(t, err)
		entries = append(entries, marshal(t, e))
	}
	return entries
}

func marshal(t *testing.T, e kv.Entry) string {
	text, err := json.Marshal(kvjson.New(e))
	require.NoError(t, err)
	return string(text)
}

// A sizeRecorder notes the size of each write.
type sizeRecorder struct {
	*httptest.ResponseRecorder
	sizes []int
}

func (r *sizeRecorder) Write(p []byte) (int, error) {
	r.sizes = append(r.sizes, len(p))
	return r.ResponseRecorder.Write(p)
}

func TestListingIsWrittenInBatches(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{TTL: time.Hour})
	entries := fillBatches(t, b)
	w := &sizeRecorder{ResponseRecorder: httptest.NewRecorder()}
	(&kvhttp.Handler{Bucket: b}).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil))
	require.Equal(t, "[\n"+strings.Join(entries, ",\n")+"\n]\n", w.Body.String())
	require.Greater(t, len(w.sizes), 3, "the listing is not held in memory")
	require.Less(t, len(w.sizes), 20)
}

func TestEventsAreThoseOfPackageJSON(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, kv.New(), kv.Config{})
		var want strings.Builder
		for i, entry := range fillBatches(t, b) {
			fmt.Fprintf(&want, "id: %s\ndata: %s\n\n", b.Position(uint64(i+1)), entry)
		}
		want.WriteString("event: ready\ndata:\n\n")
		response, err := http.ReadResponse(stream(t, b), nil)
		require.NoError(t, err)
		expect := func(want string) {
			got := make([]byte, len(want))
			_, err := io.ReadFull(response.Body, got)
			require.NoError(t, err)
			require.Equal(t, want, string(got))
		}
		began := time.Now()
		expect(want.String())

		revision, err := b.Delete(t.Context(), "k0001")
		require.NoError(t, err)
		history, err := b.History(t.Context(), "k0001")
		require.NoError(t, err)
		expect("id: " + b.Position(revision) + "\ndata: " + marshal(t, history[0]) + "\n\n")
		require.Zero(t, time.Since(began), "no event waits for a full batch or a heartbeat")
	})
}

// The write timeout applies to each batch, and not to all events that are waiting.
func TestSlowClientReceivesAllBatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, kv.New(), kv.Config{})
		entries := fillBatches(t, b)
		r := stream(t, b)
		response, err := http.ReadResponse(r, nil)
		require.NoError(t, err)
		var body strings.Builder
		for !strings.HasSuffix(body.String(), "event: ready\ndata:\n\n") {
			time.Sleep(2 * time.Second)
			part := make([]byte, 4096)
			n, err := response.Body.Read(part)
			require.NoError(t, err)
			body.Write(part[:n])
		}
		require.Equal(t, len(entries), strings.Count(body.String(), "\ndata: {"))
	})
}

// The flow control of HTTP/2 passes on the pace of the reader, where TCP would hide it in buffers.
func TestSlowClientOfHTTP2KeepsItsStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, bytesPerSecond = 1000, 100
		b := newBucket(t, kv.New(), kv.Config{})
		for i := range keys {
			_, err := b.Put(t.Context(), fmt.Sprint("k", i), []byte("value"))
			require.NoError(t, err)
		}
		var protocols http.Protocols
		protocols.SetUnencryptedHTTP2(true)
		listener := make(pipes)
		server := &http.Server{Handler: &kvhttp.Handler{Bucket: b}, Protocols: &protocols}
		go func() { _ = server.Serve(listener) }()
		defer server.Close()
		transport := &http.Transport{
			Protocols: &protocols,
			HTTP2:     &http.HTTP2Config{MaxReceiveBufferPerStream: 1 << 16},
			DialContext: func(context.Context, string, string) (net.Conn, error) {
				client, conn := net.Pipe()
				listener <- conn
				return client, nil
			},
		}
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost/", nil)
		require.NoError(t, err)
		request.Header.Set("Accept", "text/event-stream")
		response, err := transport.RoundTrip(request)
		require.NoError(t, err)
		defer response.Body.Close()

		var body strings.Builder
		part := make([]byte, bytesPerSecond)
		for !strings.Contains(body.String(), "event: ready") {
			time.Sleep(time.Second)
			n, err := response.Body.Read(part)
			require.NoError(t, err)
			body.Write(part[:n])
		}
		require.Equal(t, keys, strings.Count(body.String(), "\ndata: {"))
	})
}
