package page

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestBrowserNamesThePurgesThatAHeaderUndoes(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	withBothHistories(t, "purges of a job", func(t *testing.T, history uint8) {
		repo := t.TempDir()
		var point string
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", history, "ann", "SECRET", "bob", "SECRET", "jam", "good", "tea", "good")
			point = savePoint(t, db, repo)
			putAll(t, b, "job", "bad", "jam", "tea")
			for _, key := range []string{"ann", "bob"} {
				_, err := b.Purge(t.Context(), key, kv.Headers(author("job")))
				require.NoError(t, err)
			}
			savePoint(t, db, repo)
		})
		s.useBackup(repo, nil)
		w := open(t, browser, s.URL()+"#bucket=shop&pane=restore&time="+url.QueryEscape(point))
		w.shows("Left alone: 2 keys purged since: ann, bob")
		w.press("Author: job (2 of 2 keys)")
		w.shows("2 keys were purged since: ann, bob. Reverting them brings back")
		w.searches("bob")
		w.shows("This key was purged since: bob.")

		r := clitest.RunIn(t, s.source.Name, "", "revert", "shop", "--from", repo, "--at", point, "--by", "Author: job", "--dry-run")
		assert.Contains(t, r.Err, "Restored, although purged since (2 keys): ann, bob")
	})
}

func TestShortTTLSaysThatKeysLoseTheirValues(t *testing.T) {
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "1", "k", "2", "l", "3") })
	_, message := s.submit(s.form(), map[string]string{"ttl": "1ns"})
	assert.Equal(t, "Each revision expires 1ns after it was written, so a key that is not written again loses its value. "+
		"As of now, that removes 3 revisions, and 2 keys lose their values. This cannot be undone. Change bucket shop?", message)
	_, message = s.submit(s.form(), map[string]string{"ttl": "1h"})
	assert.Contains(t, message, "As of now, 2 values will expire later.")
}

func TestMergeKeepsAnEditThatHasKeptTheHeader(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { putAll(t, bucket(t, db, "shop", 5, "k", record(9, 1)), "job", record(0, 1), "k") })
		require.Equal(t, http.StatusOK, s.ask("POST", "write", record(0, 2), nil, "bucket", "shop", "key", "k", "last", "2", "keep", "Author: job"))
		assert.Equal(t, author("job"), s.revisions("shop", "k")[0].Headers)
		merge := []string{"by", "Author: job", "merge", ""}
		require.Equal(t, http.StatusOK, s.apply(1, s.preview(1, merge...).Plan, nil, merge...))
		assert.Equal(t, record(9, 2), s.values("")["k"])
	})
}

func TestGivenHeaderReplacesOneOfAnotherCase(t *testing.T) {
	s := newSite(t, putK(t, 5, "old", kv.Headers(headers{"author": {"bob"}})))
	s.change(putK(t, 5, "new"))
	s.stop()
	s.Headers = author("ann")
	s.serve(s.source, s.hosts[0])
	var result written
	require.Equal(t, http.StatusOK, s.ask("POST", "revert", "", &result, "bucket", "b", "key", "k", "last", "2"))
	assert.Empty(t, result.Note)
	assert.Equal(t, author("ann"), s.newestK().Headers)
}

func TestRefusedKeyGetsAValidSpelling(t *testing.T) {
	s := newSite(t, putK(t, 5, "old"))
	var answer failure
	s.ask("POST", "write", "v", &answer, "bucket", "b", "key", "user:1")
	assert.Contains(t, answer.Error, "textkey, the key is user=3A1")
}

func TestBrowserEndsANoticeWithItsAction(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)

	t.Run("settings follow another program, except where they are edited", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "1") })
		w := open(t, browser, s.URL()+"#bucket=shop&pane=settings")
		ttl := chromedp.CSS("input[name=ttl]")
		w.do(chromedp.SendKeys(ttl, "7d"))
		w.press("Save")
		w.shows("As of now, 1 value will expire later.")
		w.press("Change the settings")
		w.shows("Saved the settings of shop.")
		w.until(`_ => document.querySelector('main').getBoundingClientRect().bottom <= document.querySelector('.notice').getBoundingClientRect().top + 1`,
			"the notice covers no pane")
		w.forgets("Settings of shop")

		w.press("Settings")
		w.do(chromedp.SetValue(ttl, ""), chromedp.SendKeys(ttl, "9d"))
		s.reconfigure(func(cfg *kv.Config) {
			cfg.Description = "theirs"
			cfg.TTL *= 2
		})
		w.until(`text => document.querySelector('[name=description]').value === text`, "theirs")
		w.until(`text => document.activeElement.value === text`, "9d")
		w.press("Save")
		w.shows("Nothing was saved, because the settings have changed. TTL is now 14d.")
		w.lacks("Saved the settings")
	})

	t.Run("a confirmation that changes no key", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "good", "k", "bad") })
		w := open(t, browser, s.URL()+"#bucket=shop&pane=back&at=1&until=2")
		w.previews("k bad good")
		s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "later") })
		w.press("Revert 1 key in the whole bucket")
		w.shows("No key was changed")
		w.lacks("Undo all")
	})
}
