package page

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// A service writes to a bucket with three replicas, and an operator uses "kv ui --server".
func TestBrowserOnACluster(t *testing.T) {
	testsize.SkipIfShort(t, "elections take seconds")
	t.Parallel()
	browser := openBrowser(t)
	nodes := clitest.StartCluster(t)
	conn, err := nats.Connect(nodes[0].Clients.Address(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	js, err := jetstream.New(conn)
	require.NoError(t, err)
	var db *kv.DB
	clitest.Persist(t, func(context.Context) (err error) {
		db, err = natskv.OpenCluster(t.Context(), js, natskv.ClusterReplicas(3))
		return err
	})
	t.Cleanup(func() { _ = db.Close() })
	var b *kv.Bucket
	put := func(value string, options ...kv.PutOption) {
		_, err := b.PutString(t.Context(), "k", value, options...)
		require.NoError(t, err)
	}
	create := func() {
		clitest.Persist(t, func(ctx context.Context) (err error) {
			b, err = db.CreateOrUpdateBucket(ctx, kv.Config{Bucket: "b", History: 5})
			return err
		})
	}
	create()
	put("old", kv.Headers(ofJob))
	s := newSiteOfServer(t, nodes[1].Clients.Address())
	w := open(t, browser, s.URL()+keyFragment)

	w.edits("mine")
	w.press("Save")
	w.shows("old→mine")
	assert.Equal(t, headers{"Content-Type": {"text/plain"}}, s.newestK().Headers)
	w.press("Undo in b")
	w.shows("mine→old")
	assert.Equal(t, ofJob, s.newestK().Headers)

	// A value with a TTL removes the history of its key, so only the editor can undo the edit.
	w.edits("second")
	put("token", kv.KeyTTL(time.Hour), kv.Headers(author("bob")))
	deadline := s.newestK().Expires
	w.press("Save")
	w.shows("token Author: bob Write mine")
	w.press("Write mine over theirs")
	w.shows("Saved k.")
	assert.Equal(t, headers{"Content-Type": {"text/plain"}}, s.newestK().Headers)
	assert.WithinDuration(t, deadline, s.newestK().Expires, time.Minute)
	assert.Nil(t, s.revisions("b", "k")[0].Before, "the key is not new")
	w.press("Undo in b")
	w.shows("Undid the last change")
	assert.Equal(t, "token", string(s.newestK().Value))
	assert.WithinDuration(t, deadline, s.newestK().Expires, time.Minute)

	put("\x00\xff", kv.KeyTTL(time.Hour))
	w.shows("00 ff")
	w.uploads("new")
	w.shows("this cannot be undone")
	w.press("Replace")
	w.shows("Replaced k.")

	last := s.newestK().Revision
	w.edits("third")
	require.NoError(t, db.DeleteBucket(t.Context(), "b"))
	create()
	for range last {
		put("recreated")
	}
	w.shows("recreated")
	// Delete is conditional on the revision that the page shows, so that must be the last of these writes.
	w.until(`selector => Boolean(document.querySelector(selector))`, fmt.Sprintf(`[data-id="headline %d"]`, last))
	w.shows("The bucket b was deleted.")
	w.press("Discard my text")
	w.press("Delete")
	w.shows("Deleted k.")
	w.press("Undo in b")
	w.shows("Undid the last change")
	assert.Equal(t, "recreated", string(s.newestK().Value))
}

func TestWriteThatAServerDoesNotAcknowledgeMayHaveHappened(t *testing.T) {
	t.Parallel()
	origin := newRemoteSite(t, putK(t, 5, "old"))
	link := proxy.NewSwitch(t)
	link.EditRequests = func(data []byte) []byte {
		if bytes.Contains(data, []byte("unacknowledged")) {
			link.Hold(proxy.Responses)
		}
		return data
	}
	link.Forward(origin.source.Name)
	p, err := backend.Connect(backend.ConnectOptions{URL: link.Address(), Follow: true, Timeout: 3 * time.Second})
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close() })
	s := &site{t: t}
	s.serve(&Source{Backend: p}, "127.0.0.1:0")
	defer link.Release()

	require.Equal(t, http.StatusGatewayTimeout, s.ask("POST", "write", "unacknowledged", nil, "bucket", "b", "key", "k", "last", "1"))
	require.Equal(t, "unacknowledged", string(origin.newestK().Value))
}
