package page

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A job has overwritten 50 flags and added 5, in a service that keeps writing to another bucket.
func TestBrowserBesideService(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	s := newSite(t, func(*kv.DB) {})
	db, err := kv.Open(s.source.Name, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	flags := bucket(t, db, "flags", 5)
	for _, job := range []struct {
		keys  int
		value string
	}{{50, "good"}, {55, "bad"}} {
		for i := range job.keys {
			bucket(t, db, "flags", 5, fmt.Sprint("flag.", i), job.value)
		}
	}
	visits := bucket(t, db, "visits", 5)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	writer := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil; time.Sleep(20 * time.Millisecond) {
			_, err = visits.PutString(ctx, "last", "now")
		}
		writer <- err
	}()

	w := open(t, browser, s.URL()+"#bucket=flags&at=50")
	w.shows("this page is read-only")
	w.shows("natskv.Share")
	_, err = natskv.Share(db)
	require.NoError(t, err)
	w.forgets("this page is read-only")

	commits := func() uint64 { return db.Metrics().Buckets["flags"].Commits }
	before := commits()
	w.press("Revert the whole bucket…")
	w.press("Revert 55 keys in the whole bucket")
	w.shows("Reverted 55 keys in the whole bucket to revision 50.")
	require.Equal(t, before+1, commits())
	changes, err := flags.ChangesSince(t.Context(), ">", 50)
	require.NoError(t, err)
	require.Empty(t, changes)
	stop()
	require.ErrorIs(t, <-writer, context.Canceled)
}

func TestBrowserShowsAuthorsAndRejections(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	s := newSite(t, func(*kv.DB) {})
	db, err := kv.Open(s.source.Name, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	flags := bucket(t, db, "flags", 5, "rollout", "many")
	_, err = flags.PutString(t.Context(), "rollout", "75", kv.Headers(map[string][]string{"Author": {"<b>ann</b>"}, "Nats-Msg-Id": {"7"}, "Ticket": {"8"}}))
	require.NoError(t, err)
	reject := func(context.Context, natskv.Peer, kv.Entry) (map[string][]string, error) {
		return nil, errors.New("<i>not</i> a number")
	}
	_, err = natskv.ShareWith(db, natskv.ShareOptions{BeforeWrite: reject})
	require.NoError(t, err)

	w := open(t, browser, s.URL()+"#bucket=flags")
	w.shows("Recent changes")
	w.shows("Author: <b>ann</b> Ticket: 8") // without the header of the protocol
	w.press("Undo")
	w.shows(`key "rollout": <i>not</i> a number`)

	_, err = flags.PutString(t.Context(), "search", `{"rollout": 75}`)
	require.NoError(t, err)
	w = open(t, browser, s.URL()+"#bucket=flags&key=search")
	w.shows(`"rollout": 75`)
	w.press("Edit")
	w.do(chromedp.SetValue(textField, ""), chromedp.SendKeys(textField, "{}"))
	w.press("Save")
	w.shows(`key "search": <i>not</i> a number Save Cancel`) // saving as text would be rejected too
}

// The service accepts only numbers, and names the author of each write.
func TestBrowserKeepsADraftThatAHookRejects(t *testing.T) {
	t.Parallel()
	s := newSite(t, putK(t, 1, "75", kv.Headers(ofJob), kv.KeyTTL(time.Hour)))
	before := s.newestK()
	db, err := kv.Open(s.source.Name, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	admit := func(_ context.Context, _ natskv.Peer, e kv.Entry) (map[string][]string, error) {
		if _, err := strconv.Atoi(string(e.Value)); err != nil {
			return nil, errors.New("not a number")
		}
		return author("operator"), nil
	}
	_, err = natskv.ShareWith(db, natskv.ShareOptions{BeforeWrite: admit})
	require.NoError(t, err)

	w := open(t, openBrowser(t), s.URL()+keyFragment)
	w.press("Delete")
	w.press("Delete the key")
	w.shows(`key "k": not a number`)
	w.press("Close")
	w.edits("many")
	w.toggles("Schema: v2")
	w.press("Save")
	w.shows(`key "k": not a number Save Cancel`)
	w.lacks("may have happened")
	require.Equal(t, before, s.newestK())

	w.do(chromedp.SetValue(textField, ""), chromedp.SendKeys(textField, "80"))
	w.press("Save")
	w.shows("Saved k.")
	require.Equal(t, headers{"Author": {"operator"}, "Schema": {"v2"}, "Content-Type": {"text/plain"}}, s.newestK().Headers)
	require.WithinDuration(t, before.Expires, s.newestK().Expires, time.Minute)
	w.press("Undo in b")
	w.shows("Undid the last change")
	require.Equal(t, "75", string(s.newestK().Value))
}
