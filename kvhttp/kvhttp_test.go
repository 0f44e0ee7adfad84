package kvhttp_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// A client is a test's client of a handler.
type client struct {
	*testing.T
	handler http.Handler
}

// send sends a request with headers, "Name: value", and returns the answer.
func (c client) send(method, target, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(c.Context(), method, target, strings.NewReader(body))
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	c.handler.ServeHTTP(w, r)
	return w
}

func newBucket(t *testing.T, db *kv.DB, cfg kv.Config) *kv.Bucket {
	t.Helper()
	cfg.Bucket = "settings"
	b, err := db.EnsureBucket(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

func TestStatuses(t *testing.T) {
	db := kv.New()
	b := newBucket(t, db, kv.Config{History: 2, MaxValueSize: 8})
	c := client{t, &kvhttp.Handler{Bucket: b}}
	for _, row := range []struct {
		request string
		headers []string
		status  int
	}{
		{"GET /color", nil, 404},
		{"DELETE /color", nil, 404},
		{"POST /color?undo", []string{"If-Match: *"}, 412},
		{"PUT /color", nil, 204},
		{"PUT /color", []string{"If-Match: *"}, 204},
		{"PUT /color", []string{"If-None-Match: *"}, 412},
		{"PUT /color", []string{`If-Match: "1"`}, 412},
		{"PUT /color", []string{`If-Match: "other-1"`}, 412},
		{"PUT /größe", nil, 400},
		{"PUT /", nil, 405},
		{"POST /color", nil, 405},
		{"POST /color?undo", nil, 428},
		{"POST /color?undo", []string{`If-Match: "other-1"`}, 412},
		{"GET /color?revision=x", nil, 400},
		{"GET /color?revision=9", nil, 409},
		{"GET /color?revision=1", nil, 200},
		{"GET /?limit=-1", nil, 400},
		{"GET /?prefix=co", nil, 200},
		{"DELETE /color", []string{`If-Match: "other-1"`}, 412},
		{"DELETE /color", nil, 204},
		{"GET /color?history", nil, 200},
	} {
		method, target, _ := strings.Cut(row.request, " ")
		w := c.send(method, target, "red", row.headers...)
		require.Equal(t, row.status, w.Code, "%s %v: %s", row.request, row.headers, w.Body)
		if row.status == 412 && method == "PUT" {
			require.NotEmpty(t, w.Header().Get("ETag"), row.request)
		}
	}
	w := c.send("PUT", "/color", "red", `If-Match: "1"`)
	require.Equal(t, "If-Match is not an ETag of this bucket\n", w.Body.String())
	require.Equal(t, 413, c.send("PUT", "/color", "ultramarine").Code)
	c.handler = &kvhttp.Handler{Bucket: b, Conditional: true}
	require.Equal(t, 428, c.send("PUT", "/color", "red").Code)
	require.Equal(t, 428, c.send("DELETE", "/color", "").Code)
	require.NoError(t, db.Close())
	require.Equal(t, 503, c.send("GET", "/color", "").Code)
}

func TestCaches(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	tag := c.send("PUT", "/color", "red").Header().Get("ETag")
	w := c.send("GET", "/color", "", "If-None-Match: "+tag)
	require.Equal(t, http.StatusNotModified, w.Code)
	require.Equal(t, tag, w.Header().Get("ETag"))
}

// A browser shows a value as text, whatever it contains.
func TestValuesAreNoPages(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	for value, kind := range map[string]string{
		"<script>alert(1)</script>": "text/plain; charset=utf-8",
		"\x00\xff":                  "application/octet-stream",
	} {
		c.send("PUT", "/a", value)
		w := c.send("GET", "/a", "")
		require.Equal(t, value, w.Body.String())
		require.Equal(t, kind, w.Header().Get("Content-Type"))
		require.Equal(t, "nosniff", w.Header().Get("X-Content-Type-Options"))
	}
}

func TestLists(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	require.JSONEq(t, `[]`, c.send("GET", "/", "").Body.String())
	for _, key := range []string{"eu.1", "eu.2", "eu.3", "us.1"} {
		c.send("PUT", "/"+key, "x")
	}
	w := c.send("GET", "/?prefix=eu.&after=eu.1&limit=1", "")
	require.Equal(t, "application/json", w.Header().Get("Content-Type"))
	require.Equal(t, 1, strings.Count(w.Body.String(), `"key"`))
	require.Contains(t, w.Body.String(), `"key":"eu.2"`)
	require.Equal(t, 4, strings.Count(c.send("GET", "/", "").Body.String(), `"key"`))
}

// A client continues behind its last event. After a restore it begins again, although the bucket may have reached the same
// revision.
func TestEventsContinue(t *testing.T) {
	dir := t.TempDir()
	db, err := kv.Open(dir + "/a")
	require.NoError(t, err)
	defer db.Close()
	b := newBucket(t, db, kv.Config{})
	put := func(b *kv.Bucket, value string) {
		_, err := b.PutString(t.Context(), "color", value)
		require.NoError(t, err)
	}
	put(b, "red")
	var backup bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &backup))

	lines, last := events(t, b, "")
	require.Equal(t, []string{"red", "ready"}, lines)
	w := client{t, &kvhttp.Handler{Bucket: b}}.send("PUT", "/color", "blue", "If-Match: "+last)
	require.Equal(t, http.StatusNoContent, w.Code)
	lines, last = events(t, b, last)
	require.Equal(t, []string{"blue", "ready"}, lines)
	lines, _ = events(t, b, last)
	require.Equal(t, []string{"ready"}, lines)

	require.NoError(t, kv.Restore(t.Context(), &backup, dir+"/b"))
	restored, err := kv.Open(dir + "/b")
	require.NoError(t, err)
	defer restored.Close()
	b = newBucket(t, restored, kv.Config{})
	put(b, "green") // has the revision of blue
	lines, _ = events(t, b, last)
	require.Equal(t, []string{"reset", "green", "ready"}, lines)
}

// events returns the events and values until the client has the present state, and the ID of the last one.
func events(t *testing.T, b *kv.Bucket, last string) (events []string, id string) {
	t.Helper()
	s := httptest.NewServer(&kvhttp.Handler{Bucket: b})
	defer s.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, s.URL, nil)
	require.NoError(t, err)
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", last)
	answer, err := s.Client().Do(r)
	require.NoError(t, err)
	defer answer.Body.Close()
	id = last
	for lines := bufio.NewScanner(answer.Body); lines.Scan(); {
		name, value, _ := strings.Cut(lines.Text(), ": ")
		switch name {
		case "id":
			id = value
		case "event":
			events = append(events, value)
		case "data":
			_, text, _ := strings.Cut(value, `"value":"`)
			events = append(events, strings.TrimSuffix(text, `"}`))
		}
		if value == "ready" {
			return events, id
		}
	}
	t.Fatal("the stream has ended")
	return nil, ""
}

// A browser learns of keys that are removed without a marker, also while it is away.
func TestEventsOfErasedKeys(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{})
	for _, key := range []string{"a", "b"} {
		_, err := b.PutString(t.Context(), key, key)
		require.NoError(t, err)
	}
	lines, last := events(t, b, "")
	require.Equal(t, []string{"a", "b", "ready"}, lines)
	_, err := b.Erase(t.Context(), "a", 9)
	require.NoError(t, err)
	lines, _ = events(t, b, last)
	require.Equal(t, []string{"reset", "b", "ready"}, lines)
}

func TestStatusOfWrappedErrors(t *testing.T) {
	require.Equal(t, 200, kvhttp.Status(nil))
	require.Equal(t, 500, kvhttp.Status(errors.New("other")))
	require.Equal(t, 500, kvhttp.Status(errors.ErrUnsupported), "as from a hook or a file system")
	require.Equal(t, 501, kvhttp.Status(fmt.Errorf("wrapped: %w", &kv.BucketError{Err: errors.ErrUnsupported})))
	require.Equal(t, 503, kvhttp.Status(fmt.Errorf("wrapped: %w", context.Canceled)))
}

// A browser asks each time, so it never shows a value that has changed. The time of a value would not tell: it has only
// seconds.
func TestCachesAsk(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	c.send("PUT", "/color", "red")
	for _, path := range []string{"/color", "/", "/color?history", "/none"} {
		require.Equal(t, "no-cache", c.send("GET", path, "").Header().Get("Cache-Control"), path)
	}
	w := c.send("GET", "/color", "", "If-Modified-Since: "+time.Now().Add(time.Hour).UTC().Format(http.TimeFormat))
	require.Equal(t, http.StatusOK, w.Code)
}

// Keys can begin with a slash, which servers remove from paths.
func TestSlashes(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{})
	for _, prefix := range []string{"/settings/", "/settings"} {
		mux := http.NewServeMux()
		mux.Handle("/settings/", http.StripPrefix(prefix, &kvhttp.Handler{Bucket: b}))
		c := client{t, mux}
		for path, key := range map[string]string{"%2Fetc%2Fhosts": "/etc/hosts", "etc/hosts": "etc/hosts", "a%2Fb": "a/b", "a=3Ab": "a=3Ab"} {
			require.Equal(t, 204, c.send("PUT", "/settings/"+path, key).Code)
			e, err := b.Get(t.Context(), key)
			require.NoError(t, err)
			require.Equal(t, key, string(e.Value))
			require.Equal(t, key, c.send("GET", "/settings/"+path, "").Body.String())
		}
	}
}

func TestShutdownEndsStreams(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{})
	s := httptest.NewServer(&kvhttp.Handler{Bucket: b})
	defer s.Close()
	for range 2 {
		r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, s.URL, nil)
		require.NoError(t, err)
		r.Header.Set("Accept", "text/event-stream")
		answer, err := s.Client().Do(r)
		require.NoError(t, err)
		defer answer.Body.Close()
	}
	require.NoError(t, s.Config.Shutdown(t.Context()), "without an end the test times out")
}

// Allow lists exactly the methods that the target does not reject with 405.
func TestAllow(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	for _, target := range []string{"/", "/?undo", "/color", "/color?undo", "/color?history"} {
		var supported []string
		for _, method := range []string{"GET", "HEAD", "PUT", "DELETE", "POST", "PATCH", "OPTIONS"} {
			if c.send(method, target, "").Code != http.StatusMethodNotAllowed {
				supported = append(supported, method)
			}
		}
		require.Equal(t, strings.Join(supported, ", "), c.send("PATCH", target, "").Header().Get("Allow"), target)
	}
}

func TestAccept(t *testing.T) {
	const list, events = "application/json", "text/event-stream"
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	for accept, want := range map[string]string{
		"":                                    list,
		"*/*":                                 list,
		"text/html, text/*;q=0.9":             list,
		"text/event-stream":                   events,
		"Text/Event-Stream; charset=utf-8":    events,
		"text/html|Accept: text/event-stream": events,
		"application/json, text/event-stream": events,
		"text/event-stream;q=0":               list,
		"text/*, text/event-stream; Q=0.000":  list,
		"text/event-stream;q=0.5, */*":        list,
		"text/event-stream;q=0.5, */*;q=0.1":  events,
		"application/json;q=0, */*":           events,
		"text/event-streams":                  list,
		`text/plain;x="a,text/event-stream"`:  list,
	} {
		w := c.send("HEAD", "/", "", strings.Split("Accept: "+accept, "|")...)
		require.Equal(t, want, w.Header().Get("Content-Type"), accept)
		require.Equal(t, "Accept", w.Header().Get("Vary"), accept)
	}
	require.Equal(t, "Accept", c.send("GET", "/", "", "If-None-Match: *").Header().Get("Vary"))
}

// A parameter that cannot be parsed is not treated as absent.
func TestMalformedQuery(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	c.send("PUT", "/color", "red")
	for _, target := range []string{"/?prefix=100%", "/?prefix=a;limit=1", "/color?revision=%zz"} {
		require.Equal(t, 400, c.send("GET", target, "").Code, target)
	}
}
