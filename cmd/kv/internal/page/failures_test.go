package page

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/natskv"
)

// runs evaluates a statement in the page.
func (w window) runs(statement string) {
	w.t.Helper()
	w.until("_ => { "+statement+"; return true }", "")
}

// holdsNextWrite makes the next write wait until the page calls proceed(), or fail().
func (w window) holdsNextWrite() {
	w.runs(`const real = fetch; window.fetch = (url, options) => {
		if (options?.method !== 'POST') return real(url, options)
		window.fetch = real
		return new Promise((resolve, reject) => Object.assign(window, { proceed: () => resolve(real(url, options)), fail: reject }))
	}`)
}

func TestBrowserWritesOverWhatWasSeen(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)

	t.Run("a write while the file is chosen", func(t *testing.T) {
		s := newSite(t, putK(t, 5, "old"))
		w := open(t, browser, s.URL()+keyFragment)
		w.shows("Replace with a file")
		w.runs(`document.querySelector('input[type=file]').onclick()`)
		s.change(putK(t, 5, "theirs"))
		w.shows("old→theirs")
		w.uploads("mine")
		w.shows("Nothing was written")

		image := filepath.Join(t.TempDir(), "dot.svg")
		require.NoError(t, os.WriteFile(image, []byte(`<svg xmlns="http://www.w3.org/2000/svg"/>`), 0o600))
		w.press("Text")
		w.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{image}))
		w.until(`selector => Boolean(document.querySelector(selector))`, ".detail img")
		assert.Equal(t, headers{"Content-Type": {"image/svg+xml"}}, s.newestK().Headers)

		w.press("New key")
		w.do(chromedp.SendKeys(chromedp.CSS("input[name=key]"), "logo"), chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{image}))
		w.shows("Created logo.")
		w.shows("Content-Type: image/svg+xml")
	})

	t.Run("a TTL that another writer has removed, and the own undo", func(t *testing.T) {
		s := newSite(t, putK(t, 5, "old", kv.KeyTTL(time.Hour)))
		w := open(t, browser, s.URL()+keyFragment)
		w.edits("mine")
		s.change(putK(t, 5, "old"))
		w.shows("The value is the same. It does not expire.")
		w.press("Save")
		w.press("Write mine over theirs")
		w.shows("Saved k.")
		assert.Zero(t, s.newestK().Expires)

		w.edits("again")
		w.press("Undo in b")
		w.shows("Undid the last change")
		w.press("Save")
		w.shows("You have changed this key since")
	})
}

func TestBrowserShowsNoFailureAsAFact(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 2, "k", "1", "k", "2", "other", "x") })
	w := open(t, openBrowser(t), s.URL()+keyFragment)
	w.shows("1→2")
	w.runs(`document.querySelector('[aria-label="Compare from revision 1"]').click()`)
	w.shows("From revision 1 to 2")
	s.change(putK(t, 2, "3"))
	w.shows("Revision 1 is no longer in the history.")

	w.press("Back to the value")
	w.edits("mine")
	s.stop()
	w.do(chromedp.SendKeys(chromedp.CSS("input[type=search]"), "nothing"))
	w.shows("The keys could not be read.")
	w.lacks("keys found")
	w.lacks("no value and no history")
}

func TestBrowserLosesNothingThatTheUserHasMade(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)

	t.Run("text that is typed during a save, and a failed undo", func(t *testing.T) {
		s := newSite(t, putK(t, 1, "old"))
		w := open(t, browser, s.URL()+keyFragment)
		w.edits("one")
		w.holdsNextWrite()
		w.press("Save")
		w.do(chromedp.Focus(textField), chromedp.KeyEvent(kb.End+" two"))
		w.runs("proceed()")
		w.shows("Saved k.")
		assert.Equal(t, "one", string(s.newestK().Value))
		w.do(chromedp.KeyEvent(" three"))
		w.until(`text => document.querySelector('textarea').value === text`, "one two three")
		w.press("Save")
		w.forgets("New value")
		w.shows("Undo in b")

		w.holdsNextWrite()
		w.press("Undo in b")
		w.runs("fail()")
		w.shows("may have happened")
		w.press("Undo in b")
		w.shows("Undid the last change")
		assert.Equal(t, "one", string(s.newestK().Value))
	})

	t.Run("a search in a preview, and a merge that is repeated", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 9)
			putAll(t, b, "ann", `{"price":9,"note":1}`, "jam", "tea")
			putAll(t, b, "job", `{"price":0,"note":1}`, "jam", "tea")
			putAll(t, b, "ann", `{"price":0,"note":2}`, "tea")
		})
		w := open(t, browser, s.URL()+"#bucket=shop&at=2&pane=back")
		w.shows("Revert 2 keys")
		w.do(chromedp.SendKeys(chromedp.CSS("input[type=search]"), "jam"))
		w.shows("Revert 1 key matching “jam”")
		for range 2 {
			w.do(chromedp.Navigate(s.URL() + "#bucket=shop&at=2&pane=back&merge=on&by=Author:+job"))
			w.press("Revert 2 keys in the whole bucket")
			w.shows("Reverted 2 keys")
			assert.Equal(t, `{"price":9,"note":2}`, s.values("")["tea"])
			w.press("Undo all in shop")
			w.shows("Undid the change of 2 keys.")
		}
	})
}

func TestBrowserRevertsOnANATSServer(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	p := clitest.NewServer(t)
	b, err := p.JetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5})
	require.NoError(t, err)
	for _, pair := range [][2]string{{"k", "good"}, {"k", "bad"}, {"new", "bad"}} {
		_, err = b.PutString(t.Context(), pair[0], pair[1])
		require.NoError(t, err)
	}
	s := newSiteOfServer(t, p.Conn.ConnectedAddr())
	w := open(t, browser, s.URL()+"#bucket=b&at=1&pane=back")
	w.press("Revert 2 keys in the whole bucket")
	w.shows("Reverted 2 keys")
	e, err := b.Get(t.Context(), "k")
	require.NoError(t, err)
	assert.Equal(t, "good", string(e.Value()))
	_, err = b.Get(t.Context(), "new")
	assert.ErrorIs(t, err, jetstream.ErrKeyNotFound)
}

func TestBrowserEditsInASharedDirectory(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	s := newSite(t, func(*kv.DB) {})
	db, err := kv.Open(s.source.Name, kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	b := bucket(t, db, "b", 5, "k", "old")
	_, err = natskv.Share(db)
	require.NoError(t, err)
	w := open(t, browser, s.URL()+"#bucket=b")
	w.do(chromedp.Focus(chromedp.CSS(".tree a.row")), chromedp.KeyEvent("\r"))
	w.hasFocus(".detail")
	w.edits("new")
	w.press("Save")
	w.shows("Saved k.")
	e, err := b.Get(t.Context(), "k")
	require.NoError(t, err)
	assert.Equal(t, "new", string(e.Value))
}
