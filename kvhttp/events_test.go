package kvhttp_test

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// pipes is a listener without a network, so that a server runs in a bubble.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	conn, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe", Net: "unix"} }

// stream opens a stream of events on a server whose other answers have a second. The reader blocks the server until it reads.
func stream(t *testing.T, b *kv.Bucket, headers ...string) *bufio.Reader {
	t.Helper()
	listener := make(pipes)
	server := &http.Server{Handler: &kvhttp.Handler{Bucket: b}, WriteTimeout: time.Second}
	go func() { _ = server.Serve(listener) }()
	client, conn := net.Pipe()
	listener <- conn
	t.Cleanup(func() {
		_ = client.Close()
		_ = server.Close()
	})
	_, err := client.Write([]byte("GET / HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n" + strings.Join(headers, "") + "\r\n"))
	require.NoError(t, err)
	return bufio.NewReader(client)
}

func readUntil(t *testing.T, r *bufio.Reader, line string) {
	t.Helper()
	for {
		got, err := r.ReadString('\n')
		require.NoError(t, err)
		if got == line+"\n" {
			return
		}
	}
}

// A stream outlives the WriteTimeout of the server, and has comments while nothing happens.
func TestQuietStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, kv.New(), kv.Config{})
		r := stream(t, b)
		readUntil(t, r, "event: ready")
		begin := time.Now()
		for range 100 {
			readUntil(t, r, ":")
		}
		require.Equal(t, 100*30*time.Second, time.Since(begin))
		_, err := b.PutString(t.Context(), "color", "red")
		require.NoError(t, err)
		_, err = r.ReadString('\n')
		require.NoError(t, err)
	})
}

// A client that does not read ends its stream.
func TestStalledStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, kv.New(), kv.Config{})
		readUntil(t, stream(t, b), "event: ready")
		watchers := func() int {
			status, err := b.Status(context.Background())
			require.NoError(t, err)
			return status.Watchers
		}
		require.Equal(t, 1, watchers())
		time.Sleep(5 * time.Minute)
		require.Zero(t, watchers())
	})
}

// A browser learns of a key that has ended without a marker: at once if it is connected, and otherwise by a reset.
func TestRemovedMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBucket(t, kv.New(), kv.Config{})
		_, err := b.PutString(t.Context(), "color", "red")
		require.NoError(t, err)
		connected, seen := stream(t, b), b.Position(1)
		readUntil(t, connected, "event: ready")
		_, err = b.Erase(t.Context(), "color", 1)
		require.NoError(t, err)
		for line := ""; !strings.Contains(line, `"operation":"PURGE"`); {
			line, err = connected.ReadString('\n')
			require.NoError(t, err)
		}
		for _, id := range []string{seen, "7", "no position"} {
			readUntil(t, stream(t, b, "Last-Event-ID: "+id+"\r\n"), "event: reset")
		}
	})
}

// A client that resumes before corrupt revisions gets past them once their keys are rewritten.
func TestStreamContinuesAfterCorruptValuesAreReplaced(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		b := newBucket(t, db, kv.Config{History: 10})
		_, err = b.Apply(ctx, kv.PutOp("first", nil), kv.PutOp("a", []byte("intact")), kv.PutOp("b", []byte("intact")))
		require.NoError(t, err)
		resume := "Last-Event-ID: " + b.Position(1) + "\r\n"
		require.NoError(t, db.Close())
		segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
		require.NoError(t, err)
		data, err := os.ReadFile(segments[0])
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(segments[0], bytes.ReplaceAll(data, []byte("intact"), []byte("broken")), 0o600))
		db, err = kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		b, err = db.Bucket(ctx, b.Name())
		require.NoError(t, err)

		aborted, err := io.ReadAll(stream(t, b, resume))
		require.NoError(t, err)
		require.NotContains(t, string(aborted), "event: ready")

		_, err = b.Apply(ctx, kv.PutOp("a", nil), kv.DeleteOp("b"))
		require.NoError(t, err)
		r := stream(t, b, resume)
		readUntil(t, r, "id: "+b.Position(4))
		readUntil(t, r, "id: "+b.Position(5))
		readUntil(t, r, "event: ready")
	})
}

// A flushRecorder notes how many entries each flush has sent.
type flushRecorder struct {
	*httptest.ResponseRecorder
	entries []int
}

func (r *flushRecorder) Flush() {
	r.entries = append(r.entries, strings.Count(r.Body.String(), `"operation"`))
	r.Body.Reset()
}

func TestWaitingEventsShareAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, b := t.Context(), newBucket(t, kv.New(), kv.Config{})
		r := httptest.NewRequestWithContext(ctx, "GET", "/?prefix=price.", nil)
		r.Header.Set("Accept", "text/event-stream")
		w := &flushRecorder{ResponseRecorder: httptest.NewRecorder()}
		go (&kvhttp.Handler{Bucket: b}).ServeHTTP(w, r)
		flushesOf := func(prefix string, keys int) []int {
			synctest.Wait()
			w.entries = nil
			var ops []kv.Op
			for i := range keys {
				ops = append(ops, kv.PutOp(fmt.Sprint(prefix, i), nil))
			}
			_, err := b.Apply(ctx, ops...)
			require.NoError(t, err)
			synctest.Wait() // no time passes
			return w.entries
		}
		require.Equal(t, []int{500}, flushesOf("price.", 500))
		require.Equal(t, []int{1}, flushesOf("price.", 1))
		require.Empty(t, flushesOf("stock.", 1))
	})
}
