package page

import (
	"errors"
	"net"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/natskv"
)

func TestPageNamesUnavailableBuckets(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := natskv.NewServer(kv.New())
	go server.Serve(l)
	t.Cleanup(server.Close)

	nc, err := nats.Connect(l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	_, err = nc.Subscribe("degraded.STREAM.LIST", func(m *nats.Msg) {
		const page = `{"streams": [{"config": {"name": "KV_offline"}}], "missing": ["KV_offline", "KV_leaderless"]}`
		assert.NoError(t, m.Respond([]byte(page)))
	})
	require.NoError(t, err)
	require.NoError(t, nc.Flush())

	p, err := backend.Connect(backend.ConnectOptions{URL: l.Addr().String(), APIPrefix: "degraded", Follow: true})
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close() })
	s := &site{t: t}
	s.serve(&Source{Backend: p, Name: l.Addr().String()}, "127.0.0.1:0")

	w := open(t, openBrowser(t), s.URL())
	w.shows("leaderless unavailable offline unavailable")
	w.shows("Select a bucket.")
	w.do(chromedp.Click(chromedp.CSS(`[data-id=offline] a`)))
	w.shows("This bucket is offline or has no leader.")
}

func TestReasonOfAReadOnlySourceHasItsNotes(t *testing.T) {
	s := &Server{source: &Source{ReadOnly: errors.New("it is a backup"), Notes: []string{"Note: one", "Note: two."}}}
	require.Equal(t, "This page is read-only: it is a backup. Note: one. Note: two.", s.readOnlyReason(t.Context()))
}
