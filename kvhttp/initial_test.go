package kvhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// A browser follows only the changes of a bucket.
type browser struct {
	*testing.T
	handler *kvhttp.Handler
	lastID  string
}

var (
	eventNames = regexp.MustCompile(`event: (\w+)|"value":"(\w+)"`)
	eventIDs   = regexp.MustCompile(`(?m)^id: ?(.*)$`)
)

// visit opens a stream, and then writes some pairs of keys and values. It returns the names of the events,
// or their values.
func (b *browser) visit(pairs ...string) string {
	ctx, disconnect := context.WithCancel(b.Context())
	r := httptest.NewRequestWithContext(ctx, http.MethodGet, "/?initial=false&prefix=eu.", nil)
	r.Header.Set("Accept", "text/event-stream")
	r.Header.Set("Last-Event-ID", b.lastID)
	w := httptest.NewRecorder()
	go b.handler.ServeHTTP(w, r)
	synctest.Wait()
	b.put(pairs...)
	synctest.Wait()
	disconnect()
	synctest.Wait()

	for _, id := range eventIDs.FindAllStringSubmatch(w.Body.String(), -1) {
		b.lastID = id[1]
	}
	var names []string
	for _, name := range eventNames.FindAllStringSubmatch(w.Body.String(), -1) {
		names = append(names, name[1]+name[2])
	}
	return strings.Join(names, " ")
}

func (b *browser) put(pairs ...string) {
	for i := 0; i < len(pairs); i += 2 {
		_, err := b.handler.Bucket.PutString(b.Context(), pairs[i], pairs[i+1])
		require.NoError(b, err)
	}
}

func newBrowser(t *testing.T) *browser {
	return &browser{T: t, handler: &kvhttp.Handler{Bucket: newBucket(t, kv.New(), kv.Config{History: 5}), ReadOnly: true}}
}

func TestStreamWithoutInitialEntriesMissesNoChange(t *testing.T) {
	for name, present := range map[string][]string{"empty": nil, "filled": {"eu.a", "present"}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBrowser(t)
				b.put(present...)
				require.Equal(t, "ready", b.visit())
				b.put("eu.b", "hidden", "eu.b", "missed", "us.a", "other")
				require.Equal(t, "missed ready live", b.visit("eu.c", "live"))
				require.Equal(t, "ready", b.visit())
			})
		})
	}
}

func TestStreamWithoutInitialEntriesHasNoneAfterAReset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBrowser(t)
		b.put("eu.a", "present")
		b.lastID = "lost"
		require.Equal(t, "reset ready live", b.visit("us.a", "other", "eu.b", "live"))
		require.Equal(t, "ready", b.visit())
	})
}

func TestInvalidOrMisplacedInitialIsRejected(t *testing.T) {
	for target, accept := range map[string]string{
		"/?initial=maybe":              "text/event-stream",
		"/?initial=true&initial=false": "text/event-stream",
		"/?initial=false":              "application/json",
	} {
		r, w := httptest.NewRequest(http.MethodGet, target, nil), httptest.NewRecorder()
		r.Header.Set("Accept", accept)
		newBrowser(t).handler.ServeHTTP(w, r)
		require.Equal(t, http.StatusBadRequest, w.Code, target)
		require.Contains(t, w.Body.String(), "initial")
	}
}
