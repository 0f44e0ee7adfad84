package kvhttp_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// Each request has the status of RFC 9110, sections 13 and 14. TAG stands for the ETag of the value, OLD for that of an earlier
// one, WRITTEN for its Last-Modified, and BEFORE for an earlier date. The statuses are those
// of GET, PUT and DELETE, and of PUT for a key without a value.
func TestConditions(t *testing.T) {
	for _, row := range []struct {
		headers               string
		get, put, del, create int
	}{
		{"", 200, 204, 204, 204},
		{"If-Match: TAG", 200, 204, 204, 412},
		{"If-Match: OLD", 412, 412, 412, 412},
		{"If-Match: *", 200, 204, 204, 412},
		{"If-Match: OLD, TAG", 200, 204, 204, 412},
		{`If-Match: "a,*", "other"`, 412, 412, 412, 412},
		{"If-Match: OLD|If-Match: TAG", 200, 204, 204, 412},
		{"If-Match: ", 412, 412, 412, 412}, // from a variable that was not set
		{"If-Match: W/TAG", 412, 412, 412, 412},
		{"If-None-Match: *", 304, 412, 412, 204},
		{"If-None-Match: TAG", 304, 412, 412, 204},
		{"If-None-Match: W/TAG", 304, 412, 412, 204},
		{"If-None-Match: OLD,TAG", 304, 412, 412, 204},
		{"If-None-Match: OLD", 200, 204, 204, 204},
		{"If-Match: TAG|If-None-Match: TAG", 304, 412, 412, 412},
		{"If-Modified-Since: WRITTEN", 304, 204, 204, 204},
		{"If-Modified-Since: BEFORE", 200, 204, 204, 204},
		{"If-Modified-Since: yesterday", 200, 204, 204, 204},
		{"If-None-Match: OLD|If-Modified-Since: WRITTEN", 200, 204, 204, 204},
		{"If-Unmodified-Since: WRITTEN", 200, 204, 204, 204},
		{"If-Unmodified-Since: BEFORE", 412, 412, 412, 204},
		{"If-Match: TAG|If-Unmodified-Since: BEFORE", 200, 204, 204, 412},
		{"Range: bytes=1-2", 206, 204, 204, 204},
		{"Range: bytes=9-", 416, 204, 204, 204},
		{"Range: bytes=1-2|If-Range: TAG", 206, 204, 204, 204},
		{"Range: bytes=1-2|If-Range: W/TAG", 200, 204, 204, 204},
		{"Range: bytes=1-2|If-Range: OLD", 200, 204, 204, 204},
		{"Range: bytes=1-2|If-Range: WRITTEN", 206, 204, 204, 204},
		{"Range: bytes=1-2|If-Range: BEFORE", 200, 204, 204, 204},
		{"Range: bytes=1-2|If-None-Match: TAG", 304, 412, 412, 204},
		{"Range: items=1-2", 200, 204, 204, 204},
		{"Range: Bytes=1-2", 206, 204, 204, 204},
		{"If-Modified-Since: WRITTEN|If-Modified-Since: WRITTEN", 200, 204, 204, 204},
		{"If-Unmodified-Since: BEFORE|If-Unmodified-Since: BEFORE", 200, 204, 204, 204},
		{"Content-Range: bytes 0-2/5", 200, 400, 204, 400},
	} {
		for _, request := range []struct {
			line string
			want int
		}{
			{"GET /color", row.get}, {"PUT /color", row.put}, {"DELETE /color", row.del}, {"PUT /new", row.create}, {"PUT /deleted", row.create},
			{"GET /new", 404}, {"DELETE /new", 404}, {"DELETE /deleted", 404},
		} {
			synctest.Test(t, func(t *testing.T) {
				c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
				old := c.send("PUT", "/color", "red").Header().Get("ETag")
				c.send("PUT", "/deleted", "red")
				c.send("DELETE", "/deleted", "")
				time.Sleep(time.Hour)
				tag := c.send("PUT", "/color", "green").Header().Get("ETag")
				time.Sleep(time.Hour)
				written := c.send("HEAD", "/color", "").Header().Get("Last-Modified")
				before := time.Now().Add(-90 * time.Minute).UTC().Format(http.TimeFormat)
				headers := strings.NewReplacer("TAG", tag, "OLD", old, "WRITTEN", written, "BEFORE", before).Replace(row.headers)
				method, target, _ := strings.Cut(request.line, " ")
				w := c.send(method, target, "blue", strings.Split(headers, "|")...)
				require.Equal(t, request.want, w.Code, "%s with %s: %s", request.line, row.headers, w.Body)
				if method != "GET" && w.Code >= 400 {
					require.Equal(t, "green", c.send("GET", "/color", "").Body.String())
				}
			})
		}
	}
}

// A value that is younger than a second has no Last-Modified: it could change without getting another one.
func TestModifiedWithinASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
		c.send("PUT", "/color", "red")
		now := time.Now().UTC().Format(http.TimeFormat)
		require.Empty(t, c.send("GET", "/color", "").Header().Get("Last-Modified"))
		c.send("PUT", "/color", "blue")
		time.Sleep(time.Minute)
		require.Equal(t, 200, c.send("GET", "/color", "", "If-Modified-Since: "+now).Code)
		require.Equal(t, 412, c.send("PUT", "/color", "green", "If-Unmodified-Since: "+now).Code)
	})
}

// HEAD has no ranges, and that of a stream of events ends.
func TestHead(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{})}}
	c.send("PUT", "/color", "red")
	w := c.send("HEAD", "/color", "", "Range: bytes=1-1")
	require.Equal(t, 200, w.Code)
	require.Equal(t, "3", w.Header().Get("Content-Length"))
	w = c.send("HEAD", "/", "", "Accept: text/event-stream")
	require.Equal(t, 200, w.Code)
	require.Equal(t, "text/event-stream", w.Header().Get("Content-Type"))
}

// The rules for new keys do not apply to those that the bucket has.
func TestKeysOfOtherClients(t *testing.T) {
	b := newBucket(t, kv.New(), kv.Config{History: 5})
	_, err := b.PutString(t.Context(), "user:1", "ann", kv.AnyKey())
	require.NoError(t, err)
	c := client{t, &kvhttp.Handler{Bucket: b}}
	w := c.send("PUT", "/user:1", "bob")
	require.Equal(t, 204, w.Code, w.Body)
	require.Equal(t, 204, c.send("POST", "/user:1?undo", "", "If-Match: "+w.Header().Get("ETag")).Code)
	require.Equal(t, "ann", c.send("GET", "/user:1", "").Body.String())
	require.Equal(t, 204, c.send("DELETE", "/user:1", "").Code)
	require.Equal(t, 400, c.send("PUT", "/user:2", "eve").Code)
}

// Histories, listings and event streams evaluate preconditions too. TAG is the ETag of the history.
func TestConditionsOfCollections(t *testing.T) {
	c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{History: 5})}}
	c.send("PUT", "/color", "red")
	c.send("DELETE", "/color", "")
	tag := c.send("GET", "/color?history", "").Header().Get("ETag")
	for _, row := range []struct {
		header        string
		history, list int
	}{
		{"If-None-Match: TAG", 304, 200},
		{"If-None-Match: W/TAG", 304, 200},
		{`If-None-Match: "other", ""`, 200, 200},
		{"If-None-Match: *", 304, 304},
		{"If-Match: TAG", 200, 412},
		{"If-Match: W/TAG", 412, 412},
		{`If-Match: ""`, 412, 412},
		{"If-Match: *", 200, 200},
		{"If-Unmodified-Since: Sat, 29 Oct 1994 19:43:31 GMT", 200, 200},
	} {
		header := strings.ReplaceAll(row.header, "TAG", tag)
		for _, method := range []string{"GET", "HEAD"} {
			require.Equal(t, row.history, c.send(method, "/color?history", "", header).Code, header)
			require.Equal(t, row.list, c.send(method, "/", "", header).Code, header)
			require.Equal(t, 404, c.send(method, "/none?history", "", header).Code, header)
			require.Equal(t, 400, c.send(method, "/?limit=x", "", header).Code, header)
		}
		require.Equal(t, row.list, c.send("HEAD", "/", "", header, "Accept: text/event-stream").Code, header)
	}
	require.Equal(t, 204, c.send("POST", "/color?undo", "", "If-Match: "+tag).Code, "the tag also names the newest revision")
	require.Equal(t, 412, c.send("POST", "/color?undo", "", "If-Match: "+tag).Code)
}

// A history changes without a new revision when its older revisions expire.
func TestETagOfShrinkingHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := client{t, &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{History: 5, TTL: time.Hour})}}
		c.send("PUT", "/color", "red")
		time.Sleep(40 * time.Minute)
		c.send("PUT", "/color", "blue")
		condition := "If-None-Match: " + c.send("GET", "/color?history", "").Header().Get("ETag")
		require.Equal(t, 304, c.send("GET", "/color?history", "", condition).Code)
		time.Sleep(40 * time.Minute)
		w := c.send("GET", "/color?history", "", condition)
		require.Equal(t, 200, w.Code)
		require.NotContains(t, w.Body.String(), "red")
	})
}

// A request that fails without its preconditions reports that failure.
func TestErrorsPrecedeConditions(t *testing.T) {
	db := kv.New()
	b := newBucket(t, db, kv.Config{})
	_, err := b.PutString(t.Context(), "user:1", "ann", kv.AnyKey())
	require.NoError(t, err)
	c := client{t, &kvhttp.Handler{Bucket: b}}
	require.Equal(t, 400, c.send("PUT", "/user:2", "eve", "If-Match: *").Code)
	require.NoError(t, db.Close())
	require.Equal(t, 503, c.send("GET", "/", "", "If-None-Match: *").Code)
	require.Equal(t, 503, c.send("HEAD", "/", "").Code)
}
