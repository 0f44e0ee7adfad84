package kvhttp_test

import (
	"bufio"
	"compress/gzip"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

func compress(t *testing.T, value string) string {
	var compressed strings.Builder
	w := gzip.NewWriter(&compressed)
	_, err := io.WriteString(w, value)
	require.NoError(t, err)
	require.NoError(t, w.Close())
	return compressed.String()
}

// A body is stored decoded or not at all.
func TestContentEncoding(t *testing.T) {
	blue := compress(t, "blue")
	for _, row := range []struct {
		name, coding, body string
		status             int
	}{
		{"identity", "identity", "blue", 204},
		{"empty list", " , ", "blue", 204},
		{"gzip", "gzip", blue, 204},
		{"alias", "identity, X-GZIP", blue, 204},
		{"not gzip", "gzip", "blue", 400},
		{"empty", "gzip", "", 400},
		{"truncated", "gzip", blue[:len(blue)-1], 400},
		{"trailing bytes", "gzip", blue + "x", 400},
		{"large when decoded", "gzip", compress(t, strings.Repeat("x", 9)), 413},
		{"endless empty members", "gzip", strings.Repeat(compress(t, ""), 10_000), 413},
		{"unknown", "br", "blue", 415},
		{"twice", "gzip, gzip", compress(t, blue), 415},
		{"second line", "identity|Content-Encoding: br", "blue", 415},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{MaxValueSize: 8})}}
			tag := c.send("PUT", "/color", "red").Header().Get("ETag")
			w := c.send("PUT", "/color", row.body, strings.Split("If-Match: "+tag+"|Content-Encoding: "+row.coding, "|")...)
			require.Equal(t, row.status, w.Code, w.Body)
			require.Equal(t, row.status == 415, w.Header().Get("Accept-Encoding") == "gzip")
			require.Equal(t, row.status == 204 && row.body == "blue", w.Header().Get("ETag") != "", "only an unchanged body has an ETag")
			want := "red"
			if row.status == 204 {
				want = "blue"
			}
			require.Equal(t, want, c.send("GET", "/color", "").Body.String())
		})
	}
}

// A body that cannot be read is the client's error, and nothing is stored.
func TestUnreadableBody(t *testing.T) {
	for rest, status := range map[string]int{
		"Transfer-Encoding: chunked\r\n\r\nzz\r\nred\r\n0\r\n\r\n": 400,
		"Transfer-Encoding: chunked\r\n\r\n1\r\nred\r\n0\r\n\r\n":  400,
		"Content-Length: 5\r\n\r\nred":                             408,
		"Content-Length: 9\r\nExpect: 100-continue\r\n\r\n":        413,
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBucket(t, kv.New(), kv.Config{MaxValueSize: 8})
			listener := make(pipes)
			server := &http.Server{Handler: &kvhttp.Handler{Bucket: b}, ReadTimeout: time.Second}
			go func() { _ = server.Serve(listener) }()
			client, conn := net.Pipe()
			listener <- conn
			_, err := io.WriteString(client, "PUT /color HTTP/1.1\r\nHost: localhost\r\n"+rest)
			require.NoError(t, err)
			response, err := http.ReadResponse(bufio.NewReader(client), nil)
			require.NoError(t, err)
			require.Equal(t, status, response.StatusCode, rest)
			_, err = b.Get(t.Context(), "color")
			require.ErrorIs(t, err, kv.ErrKeyNotFound)
			require.NoError(t, client.Close())
			require.NoError(t, server.Close())
			time.Sleep(time.Minute) // the server lingers before it closes a connection
		})
	}
}
