package page

import (
	"errors"
	"net"
	"strings"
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

func TestPageOfACopyListsItsNotesAndOffersNoWrite(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	db := kv.New()
	t.Cleanup(func() { _ = db.Close() })
	bucket(t, db, "shop", 5, "price.tea", "3", "price.tea", "4")
	notes := []string{"Note: to see more: kv ls --dir backups", "Note: another"}
	s := &site{t: t}
	s.serve(&Source{Backend: backend.Directory(db), IsDirectory: true, ReadOnly: errors.New("it is a backup"), Notes: notes}, "127.0.0.1:0")

	const (
		listedNotes = `want => [...document.querySelectorAll('.notes li')].map(li => li.textContent).join('|') === want`
		offersNone  = `names => ![...document.querySelectorAll('button:enabled, a.button')].some(b => b.textContent.match(names))`
		hasNone     = `selector => !document.querySelector(selector)`
	)
	for route, text := range map[string]string{"key=price.tea": "Save as file", "key=price.tea&at=1": "Restore this value", "pane=settings": "Settings of shop"} {
		w := open(t, browser, s.URL()+"#bucket=shop&"+route)
		w.shows(text)
		w.shows("connected This page is read-only: it is a backup.")
		w.until(listedNotes, strings.Join(notes, "|"))
		w.until(offersNone, "^(New|Revert|Restore|Undo|Edit|TTL|Delete|Save$)")
		w.until(hasNone, ".settings :read-write, .settings [type=checkbox]:enabled")
	}
}
