package kvhttp_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// opaqueWriter is the writer of a middleware that hides Flush, and unwrappingWriter exposes it.
type (
	opaqueWriter     struct{ http.ResponseWriter }
	unwrappingWriter struct{ http.ResponseWriter }
)

func (w unwrappingWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// fetch sends a request with headers, "Name: value", over the network.
func fetch(t *testing.T, c *http.Client, method, url, body string, headers ...string) *http.Response {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	require.NoError(t, err)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	response, err := c.Do(r)
	require.NoError(t, err)
	t.Cleanup(func() { _ = response.Body.Close() })
	return response
}

func bodyOf(t *testing.T, response *http.Response) string {
	t.Helper()
	body, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return string(body)
}

func TestEventsBehindMiddleware(t *testing.T) {
	h := &kvhttp.Handler{Bucket: twoColors(t)}
	events := func(middleware http.HandlerFunc) *http.Response {
		s := httptest.NewServer(middleware)
		t.Cleanup(s.Close)
		return fetch(t, s.Client(), "GET", s.URL, "", "Accept: text/event-stream")
	}
	for _, middleware := range []http.HandlerFunc{
		func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(opaqueWriter{w}, r) },
		http.TimeoutHandler(h, time.Hour, "").ServeHTTP,
	} {
		response := events(middleware)
		require.Equal(t, http.StatusInternalServerError, response.StatusCode)
		require.Contains(t, bodyOf(t, response), "cannot flush")
	}
	response := events(func(w http.ResponseWriter, r *http.Request) { h.ServeHTTP(unwrappingWriter{w}, r) })
	require.Equal(t, "no", response.Header.Get("X-Accel-Buffering"))
	readUntil(t, bufio.NewReader(response.Body), "event: ready")
}

func TestTagsThatProxiesAlter(t *testing.T) {
	b := twoColors(t)
	c := client{t, &kvhttp.Handler{Bucket: b}}
	tag := c.send("GET", "/color", "").Header().Get("ETag")
	historyTag := c.send("GET", "/color?history", "").Header().Get("ETag")
	for altered, cause := range map[string]string{
		"W/" + tag:                  "weak",
		"W/" + historyTag:           "weak",
		tag[:len(tag)-1] + `-gzip"`: "-gzip",
	} {
		for _, write := range writes {
			w := c.send(write[0], write[1], "green", "If-Match: "+altered)
			require.Equal(t, http.StatusPreconditionFailed, w.Code)
			require.Contains(t, w.Body.String(), cause)
		}
	}
	requireUnchanged(t, b)
	require.Contains(t, c.send("GET", "/color?history", "", "If-Match: W/"+historyTag).Body.String(), "weak")
}

// openStream opens and closes an event stream, as a request that a server has received.
func openStream(t *testing.T, h http.Handler, server *http.Server) {
	ctx := context.WithValue(t.Context(), http.ServerContextKey, server)
	r := httptest.NewRequestWithContext(ctx, "HEAD", "/", nil)
	r.Header.Set("Accept", "text/event-stream")
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	require.Equal(t, http.StatusOK, w.Code)
}

func TestHandlersLeaveNothingInTheirServer(t *testing.T) {
	b, server := twoColors(t), new(http.Server)
	for range 100 {
		openStream(t, &kvhttp.Handler{Bucket: b}, server)
	}
	require.Equal(t, 1, reflect.ValueOf(server).Elem().FieldByName("onShutdown").Len())
}

func TestHandlerRetainsNoServer(t *testing.T) {
	h, server := &kvhttp.Handler{Bucket: twoColors(t)}, new(http.Server)
	openStream(t, h, server)
	pointer := weak.Make(server)
	require.Eventually(t, func() bool {
		runtime.GC()
		return pointer.Value() == nil
	}, time.Minute, time.Millisecond)
	runtime.KeepAlive(h)
}

// nginxConfig has a plain proxy_pass, and compresses every response.
const nginxConfig = `daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	gzip on; gzip_types *; gzip_min_length 1;
	server {
		listen unix:%s;
		location / { proxy_pass %s; }
	}
}`

// behindNginx returns a client that reaches a handler through nginx. Without nginx, it skips.
func behindNginx(t *testing.T, h http.Handler) *http.Client {
	t.Helper()
	program, err := exec.LookPath("nginx")
	if err != nil || runtime.GOOS != "linux" {
		t.Skip("needs nginx on Linux")
	}
	upstream := httptest.NewServer(h)
	t.Cleanup(upstream.Close)
	dir := t.TempDir()
	socket, config := filepath.Join(dir, "s"), filepath.Join(dir, "nginx.conf")
	require.NoError(t, os.WriteFile(config, fmt.Appendf(nil, nginxConfig, socket, upstream.URL), 0o600))
	nginx := exec.CommandContext(t.Context(), program, "-p", dir, "-c", config)
	nginx.Stderr = t.Output()
	require.NoError(t, nginx.Start())
	t.Cleanup(func() { _ = nginx.Wait() })

	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", socket) }
	require.Eventually(t, func() bool {
		conn, err := dial(t.Context(), "", "")
		return err == nil && conn.Close() == nil
	}, time.Minute, 10*time.Millisecond)
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

func TestBehindNginx(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{})
	c := behindNginx(t, &kvhttp.Handler{Bucket: b})
	const url = "http://localhost/"

	events := bufio.NewReader(fetch(t, c, "GET", url, "", "Accept: text/event-stream").Body)
	readUntil(t, events, "event: ready")
	require.Equal(t, http.StatusNoContent, fetch(t, c, "PUT", url+"a//b", "red").StatusCode)
	readUntil(t, events, "id: "+b.Position(1))

	tag := fetch(t, c, "GET", url+"a%2F%2Fb", "").Header.Get("ETag")
	require.Equal(t, `W/"`+b.Position(1)+`"`, tag)
	require.Equal(t, http.StatusNotModified, fetch(t, c, "GET", url+"a//b", "", "If-None-Match: "+tag).StatusCode)
	require.Contains(t, bodyOf(t, fetch(t, c, "PUT", url+"a//b", "blue", "If-Match: "+tag)), "without W/")
	require.Equal(t, http.StatusNoContent, fetch(t, c, "PUT", url+"a//b", "blue", "If-Match: "+strings.TrimPrefix(tag, "W/")).StatusCode)
}
