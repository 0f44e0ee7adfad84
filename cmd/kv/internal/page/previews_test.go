package page

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// asksBeforeReload waits until the page would ask before a reload, or would not.
func (w window) asksBeforeReload(asks bool) {
	w.t.Helper()
	w.until(`asks => String(!dispatchEvent(new Event('beforeunload', { cancelable: true }))) === asks`, fmt.Sprint(asks))
}

func TestBrowserKeepsTheWorkInAPreview(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		withBothHistories(t, "preview", func(t *testing.T, history uint8) {
			repo := t.TempDir()
			s := newSite(t, func(db *kv.DB) {
				bucket(t, db, "shop", history, "books.01", "good", "books.02", "good")
				savePoint(t, db, repo)
				bucket(t, db, "shop", history, "books.01", "bad", "books.02", "bad", "order", "paid")
			})
			s.useBackup(repo, nil)
			w := open(t, s.URL()+"#bucket=shop&pane=restore")
			w.shows("Revert 3 keys")
			w.asksBeforeReload(false)
			w.press("Revert order")
			w.asksBeforeReload(true)

			w.runs(`document.body.dispatchEvent(new KeyboardEvent('keydown', { key: '/', bubbles: true }))`)
			w.hasFocus("input[type=search]")
			w.do(chromedp.KeyEvent("books"))
			w.shows("Revert 2 keys matching “books”")
			w.do(chromedp.KeyEvent(".01"))
			w.shows("Revert 1 key matching “books.01”")
			w.do(chromedp.KeyEvent("x"))
			w.shows("The search finds no key to revert.")
			w.do(chromedp.KeyEvent("\b"))
			w.shows("Revert 1 key matching “books.01”")
			w.press("Select all keys")
			w.press("Select no key")
			w.do(chromedp.KeyEvent("x"))
			w.press("Compare without the search")
			w.shows("1 of 3 keys selected")
			w.press("Revert 1 key in the whole bucket")
			w.shows("Left out: order, books.01")
			assert.Equal(t, map[string]string{"books.01": "bad", "books.02": "good", "order": "paid"}, s.values(""))
			w.asksBeforeReload(true)
			w.press("Discard this list")
			w.asksBeforeReload(false)

			w.do(chromedp.Navigate(s.URL() + "#bucket=shop&pane=restore&only=books.01&search=other"))
			w.previews("books.01 bad good")
		})
	})
}

func TestBrowserKeepsTypedSettings(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "1", "k", "2", "k", "3", "l", "4") })
	w := open(t, openBrowser(t), s.URL()+"#bucket=shop&pane=settings")
	history := chromedp.CSS("input[name=history]")
	w.do(chromedp.SetValue(history, ""), chromedp.SendKeys(history, "2"), chromedp.Click(chromedp.CSS("input[name=evict]")))
	w.asksBeforeReload(true)
	w.press("l4")
	w.press("the settings of shop")
	w.press("Save")
	w.shows("Each key keeps only its 2 newest revisions. As of now, that removes 1 revision.")

	s.reconfigure(func(cfg *kv.Config) { cfg.MaxBytes = 4 }) // so the same settings would evict keys
	w.press("Change the settings")
	w.shows("the bucket has changed since the question. Each key keeps only its 2 newest revisions. The oldest revisions that exceed")
	require.Len(t, s.revisions("shop", "k"), 3)
	w.press("Change the settings")
	w.shows("Saved the settings of shop.")
	assert.EqualValues(t, 2, s.config().History)
	w.asksBeforeReload(false)
}

func TestMergeAfterItsUndoFindsAllKeys(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		for _, selection := range [][]string{{"by", "Author: job"}, {"until", "6"}} {
			for _, given := range []headers{nil, author("operator")} {
				keys := []string{"anonymous", "signed", "unedited"}
				s := newSite(t, func(db *kv.DB) {
					b := bucket(t, db, "shop", 10)
					putAll(t, b, "ann", record(9, 1), keys...)
					putAll(t, b, "job", record(0, 1), keys...)
					putAll(t, b, "ann", record(0, 2), "signed")
					bucket(t, db, "shop", 10, "anonymous", record(0, 2))
				})
				s.stop()
				s.Headers = given
				s.serve(s.source, s.hosts[0])
				selection := append(selection, "merge", "")
				for range 2 {
					p := s.preview(3, selection...)
					require.Equal(t, keys, keysOf(p.Plan), "%v %v", selection, given)
					require.Empty(t, p.Conflicts)
					var result preview
					require.Equal(t, http.StatusOK, s.apply(3, p.Plan, &result, selection...))
					assert.Equal(t, record(9, 2), s.values("")["anonymous"])
					require.Equal(t, http.StatusOK, s.apply(result.Undo.At, result.Undo.Plan, nil))
				}
			}
		}
	})
}

func TestPreviewOffersNoHeaderThatWasOnlyCopied(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(db *kv.DB) {
		b := bucket(t, db, "shop", 5, "a", "first", "b", "first")
		putAll(t, b, "job", "second", "a", "b")
		putAll(t, b, "ann", "third", "a", "b")
	})
	require.Equal(t, http.StatusOK, s.apply(4, s.preview(4).Plan, nil))
	assert.Empty(t, s.preview(6).Writers)
	assert.Equal(t, []writerShare{{"Author: job", 2}}, s.preview(2).Writers)
}

func TestBrowserSaysThatARestoredKeyWasPurged(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	withBothHistories(t, "purge and put", func(t *testing.T, history uint8) {
		repo := t.TempDir()
		var point string
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "b", history, "k", "SECRET", "price", "good")
			point = savePoint(t, db, repo)
			bucket(t, db, "b", history, "price", "bad")
		})
		s.replaceSecret("purged")
		s.change(func(db *kv.DB) { savePoint(t, db, repo) })
		s.useBackup(repo, nil)
		restore := s.URL() + "#bucket=b&pane=restore&time=" + url.QueryEscape(point)
		w := open(t, browser, restore)
		w.previews("price bad good")
		w.shows("Left alone: 1 key purged since: k")
		w.do(chromedp.Navigate(restore + "&only=k"))
		w.previews("k NEW SECRET")
		w.shows("This key was purged since: k.")
		w.do(chromedp.Navigate(restore + "&only=price"))
		w.previews("price bad good")
		w.lacks("was purged")
	})
}
