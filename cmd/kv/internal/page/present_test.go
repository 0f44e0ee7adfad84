package page

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// withBothHistories runs a test for a bucket that keeps no older values, and for one that does.
func withBothHistories(t *testing.T, name string, test func(t *testing.T, history uint8)) {
	for _, history := range []uint8{1, 5} {
		t.Run(fmt.Sprint(name, ", history ", history), func(t *testing.T) { test(t, history) })
	}
}

// inB changes the bucket b, and keeps its settings.
func (s *site) inB(change func(*kv.Bucket) error) {
	s.t.Helper()
	s.change(func(db *kv.DB) {
		b, err := db.Bucket(s.t.Context(), "b")
		require.NoError(s.t, err)
		require.NoError(s.t, change(b))
	})
}

// replaceSecret shreds or purges the key k, and gives it the value NEW.
func (s *site) replaceSecret(how string) {
	s.t.Helper()
	s.inB(func(b *kv.Bucket) (err error) {
		if how == "shredded" {
			err = b.Shred(s.t.Context(), "k")
		} else {
			_, err = b.Purge(s.t.Context(), "k")
		}
		require.NoError(s.t, err)
		_, err = b.PutString(s.t.Context(), "k", "NEW")
		return err
	})
}

// whileHidden makes a change during which the tab gets no events.
func (w window) whileHidden(change func()) {
	w.t.Helper()
	const set = `Object.defineProperty(document, 'hidden', { value: %t, configurable: true }); document.dispatchEvent(new Event('visibilitychange'))`
	w.runs(fmt.Sprintf(set, true))
	change()
	w.runs(fmt.Sprintf(set, false))
}

// appends opens the editor, and types at the end of its first line.
func (w window) appends(text string) {
	w.t.Helper()
	w.press("Edit")
	w.hasFocus("textarea")
	w.do(chromedp.KeyEvent(kb.End + text))
}

// isIdle waits until the page neither reads nor writes.
func (w window) isIdle() {
	w.t.Helper()
	w.until(`selector => !document.querySelector(selector)`, ".busy")
}

// uploadsText is uploads for a file of the type text/plain.
func (w window) uploadsText() {
	w.t.Helper()
	name := filepath.Join(w.t.TempDir(), "new.txt")
	require.NoError(w.t, os.WriteFile(name, []byte("file"), 0o600))
	w.shows("Replace with a file")
	w.do(chromedp.SetUploadFiles(chromedp.CSS("input[type=file]"), []string{name}))
}

func TestBrowserForgetsAReplacedSecret(t *testing.T) {
	t.Parallel()
	owner := kv.Headers(headers{"Owner": {"SECRET"}})
	for _, how := range []string{"shredded", "purged"} {
		withBothHistories(t, how, func(t *testing.T, history uint8) {
			browser := openBrowser(t) // which has a time limit
			repo := t.TempDir()
			s := newSite(t, func(db *kv.DB) {
				bucket(t, db, "b", history, "other", "x")
				savePoint(t, db, repo)
				putK(t, history, "old")(db)
			})
			s.useBackup(repo, nil)
			w := open(t, browser, s.URL()+keyFragment)
			showSecret := func() {
				s.change(putK(t, history, "SECRET", owner))
				w.until(`text => document.querySelector('section[aria-label=Value]')?.textContent.includes(text)`, "Owner: SECRET")
			}
			isForgotten := func() {
				w.whileHidden(func() { s.replaceSecret(how) })
				w.forgets("SECRET")
			}

			w.edits("mine") // the conflict box
			s.change(putK(t, history, "SECRET", owner))
			w.press("Save")
			w.shows("SECRET Owner: SECRET Write mine")
			isForgotten()
			w.until(`text => document.querySelector('.conflict pre')?.textContent === text`, "NEW")
			w.runs(`[...document.querySelectorAll('.conflict button')].find(b => /Keep|Discard/.test(b.textContent)).click()`)

			showSecret() // an editor in which only a header was typed
			w.press("Edit")
			w.hasFocus("textarea")
			w.runs(`document.querySelector('.editor summary').click()`) // the banner about the lock can move it
			w.do(chromedp.SendKeys(chromedp.CSS("textarea[aria-label=Headers]"), "By: ann"))
			isForgotten()
			w.shows("Closed the editor of k.")

			showSecret() // the question about a file
			w.uploadsText()
			w.shows("Keep the header Owner: SECRET")
			isForgotten()
			w.shows("Nothing was written, because k has changed")

			s.change(putK(t, history, "user\nSECRET")) // an edited text
			w.until(`text => document.querySelector('section[aria-label=Value] pre')?.textContent === text`, "user\nSECRET")
			w.appends(" mine")
			isForgotten()
			w.shows("The value was " + how + ". Only the lines that you have changed remain")
			w.press("Save my text anyway")
			w.shows("Saved k.")
			assert.Equal(t, "user mine", string(s.newestK().Value))

			for _, fragment := range []string{"#bucket=b", "#bucket=b&pane=restore"} { // the lists that hold still
				s.change(putK(t, history, "SECRET", owner))
				w = open(t, browser, s.URL()+fragment)
				w.until(`text => document.querySelector('.changes, .plan')?.textContent.includes(text)`, "SECRET")
				w.runs(`document.querySelector('.changes a')?.focus()`)
				isForgotten()
			}
		})
	}
}

func TestBrowserForgetsAShreddedKey(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)

	t.Run("the question about a large value", func(t *testing.T) {
		s := newSite(t, putK(t, 1, strings.Repeat("SECRET and more\n", 32_000)))
		w := open(t, browser, s.URL()+keyFragment)
		w.press("Edit")
		w.shows("Edit here")
		s.replaceSecret("shredded")
		w.forgets("Edit here")
		w.forgets("SECRET")
	})

	t.Run("the saved history of a backup that has stopped", func(t *testing.T) {
		repo := t.TempDir()
		s := newSite(t, func(db *kv.DB) {
			putK(t, 1, "SECRET")(db)
			savePoint(t, db, repo)
		})
		s.useBackup(repo, nil)
		w := open(t, browser, s.URL()+"#bucket=b&pane=backup&only=k")
		w.shows("Revision 1 saved")
		w.isIdle() // the first listing can arrive later
		s.replaceSecret("shredded")
		w.shows("These points have no revision of this key.")
		w.forgets("SECRET")
	})
}

// fateOf returns the fate of a revision of the key k.
func (s *site) fateOf(e kv.Entry) fate {
	s.t.Helper()
	var p present
	s.ask("GET", "present", "", &p, "bucket", "b", "key", "k", "last", fmt.Sprint(e.Revision), "created", e.Created.Format(time.RFC3339Nano))
	return p.Fate
}

func TestFateOfAnEditedRevision(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		withBothHistories(t, "fate", func(t *testing.T, history uint8) {
			s := newSite(t, putK(t, history, "old"))
			edited := s.newestK()
			becomes := func(want fate) {
				t.Helper()
				require.EventuallyWithT(t, func(c *assert.CollectT) {
					assert.Equal(c, want, s.fateOf(edited))
				}, time.Minute, 10*time.Millisecond)
			}
			becomes(fateKept)
			for range history {
				s.change(putK(t, history, "new"))
			}
			becomes(fateReplaced)
			s.replaceSecret("shredded")
			becomes(fateShredded)
			edited = s.newestK()
			s.change(putK(t, history, "newer"))
			s.inB(func(b *kv.Bucket) error {
				_, err := b.Purge(t.Context(), "k")
				return err
			})
			becomes(fatePurged)
		})
	})
}

func TestKeyOutlivesAnEditedRevisionThatExpires(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		for _, first := range []kv.Op{kv.PutOp("k", []byte("v0")), kv.PurgeOp("k")} {
			s := newSite(t, func(db *kv.DB) {
				_, err := bucket(t, db, "b", 5).Apply(t.Context(), first, kv.PutOp("k", []byte("v1"), kv.KeyTTL(time.Millisecond)), kv.PutOp("k", []byte("v2")))
				require.NoError(t, err)
			})
			edited := kv.Entry{Revision: 2, Created: s.newestK().Created}
			require.Eventually(t, func() bool { return s.fateOf(edited) != fateKept }, time.Minute, 10*time.Millisecond)
			assert.Equal(t, fateReplaced, s.fateOf(edited))
		}
	})
}

func TestPurgeIsKnownWithoutItsMarker(t *testing.T) {
	t.Parallel()
	withBothHistories(t, "purge and compact", func(t *testing.T, history uint8) {
		s := newSite(t, putK(t, history, "SECRET"))
		edited := s.newestK()
		s.inB(func(b *kv.Bucket) error {
			_, err := b.Purge(t.Context(), "k")
			return errors.Join(err, b.PurgeDeletes(t.Context(), 0), b.Compact(t.Context()))
		})
		assert.Equal(t, fatePurged, s.fateOf(edited))
		s.change(putK(t, history, "NEW"))
		assert.Equal(t, fatePurged, s.fateOf(edited))
	})
}

func TestValueAfterAnExpiredOneIsNoCreation(t *testing.T) {
	t.Parallel()
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		// The page sees the value with the longer life, unless the machine is busy.
		for i, life := range []time.Duration{time.Millisecond, time.Millisecond, time.Second, time.Second} {
			first := []string{"", "v0"}[i%2]
			s := newSite(t, func(db *kv.DB) {
				b := bucket(t, db, "b", 5)
				if first != "" {
					putK(t, 5, first)(db)
				}
				_, err := b.Apply(t.Context(), kv.PutOp("k", []byte("v1"), kv.KeyTTL(life)), kv.PutOp("k", []byte("v2")))
				require.NoError(t, err)
			})
			require.Eventually(t, func() bool {
				list := s.revisions("b", "k")
				return len(list) == 1 || list[1].Expires.IsZero()
			}, time.Minute, 10*time.Millisecond)
			check := func() {
				newest := s.revisions("b", "k")[0]
				assert.Nil(t, newest.Before, "%q, %v", first, life)
				assert.Equal(t, http.StatusBadRequest, s.ask("POST", "revert", "", nil, "bucket", "b", "key", "k", "last", fmt.Sprint(newest.Revision)), "%q, %v", first, life)
			}
			check()
			s.change(func(db *kv.DB) { bucket(t, db, "b", 5, "new", "x") }) // which drops the expired revision
			check()
			if s.source.IsDirectory { // the replica of a server cannot tell
				assert.NotNil(t, s.revisions("b", "new")[0].Before)
			}
		}
	})
}

func TestBrowserUsesThePresentState(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)

	withBothHistories(t, "a TTL that another writer removes", func(t *testing.T, history uint8) {
		s := newSite(t, putK(t, history, "old", kv.KeyTTL(time.Hour)))
		w := open(t, browser, s.URL()+keyFragment)
		w.edits("mine")
		w.shows("The key expires on")
		s.change(putK(t, history, "old"))
		w.forgets("The key expires on")
		w.press("Save")
		w.press("Write mine over theirs")
		w.shows("Saved k.")
		assert.Zero(t, s.newestK().Expires)
	})

	withBothHistories(t, "an undo after two saves", func(t *testing.T, history uint8) {
		s := newSite(t, putK(t, history, "one"))
		w := open(t, browser, s.URL()+keyFragment)
		w.edits("two")
		w.holdsNextWrite()
		w.press("Save")
		w.do(chromedp.Focus(textField), chromedp.KeyEvent(kb.End+" three"))
		w.runs("proceed()")
		w.shows("Saved k.")
		w.press("Save")
		w.forgets("New value")
		w.press("Undo in b")
		w.shows("Undid the last change of k.")
		assert.Equal(t, "two", string(s.newestK().Value))
	})

	withBothHistories(t, "a file of another type", func(t *testing.T, history uint8) {
		s := newSite(t, putK(t, history, "a,b", kv.Headers(headers{"Content-Type": {"text/csv"}})))
		w := open(t, browser, s.URL()+keyFragment)
		for i, want := range []string{"text/csv", "text/plain"} {
			w.uploadsText()
			w.shows("The file has the type text/plain.")
			if want == "text/plain" {
				w.toggles("Content-Type: text/csv")
			}
			w.press("Replace")
			w.until(`selector => Boolean(document.querySelector(selector))`, fmt.Sprintf(`[data-id="headline %d"]`, i+2))
			w.isIdle()
			assert.Equal(t, headers{"Content-Type": {want}}, s.newestK().Headers)
		}
	})

	withBothHistories(t, "a deleted bucket", func(t *testing.T, history uint8) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", history, "k", "SECRET", "other", "SECRET") })
		w := open(t, browser, s.URL()+keyFragment)
		w.appends("mine")
		s.change(func(db *kv.DB) { require.NoError(t, db.DeleteBucket(t.Context(), "b")) })
		w.shows("The bucket b was deleted.")
		w.forgets("SECRET")
		w.lacks("expired")
		w.lacks("Create the key again")
	})

	t.Run("a TTL of zero, and an invalid one", func(t *testing.T) {
		s := newSite(t, putK(t, 5, `{"a":1}`, kv.KeyTTL(time.Hour)))
		w := open(t, browser, s.URL()+keyFragment)
		ttl := chromedp.CSS("input[name=ttl]")
		w.press("Edit")
		w.do(chromedp.SendKeys(ttl, "soon\r"))
		w.shows(`"soon" is not a duration`)
		w.lacks("Save as text")
		w.press("Cancel")
		w.press("TTL…")
		w.do(chromedp.SendKeys(ttl, "0s\r"))
		w.shows("Removed the TTL of k.")
	})
}

func TestBrowserKeepsAResponseInItsView(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	const noCancel = `name => [...document.querySelectorAll('.detail a, .detail button')].find(e => e.textContent === name)?.disabled === true`

	withBothHistories(t, "another bucket during a write", func(t *testing.T, history uint8) {
		repo := t.TempDir()
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "b", history, "k", "old")
			bucket(t, db, "c", history, "k", "other")
			savePoint(t, db, repo)
		})
		s.useBackup(repo, nil)
		w := open(t, browser, s.URL()+keyFragment)
		leavesDuring := func(button, outcome, notice string) {
			w.holdsNextWrite()
			w.press(button)
			w.until(noCancel, "Cancel")
			w.runs(`location.hash = '#bucket=c'`)
			w.shows("Recent changes k")
			w.runs(outcome)
			w.shows(notice)
			w.isIdle()
			w.until(`hash => location.hash === hash`, "#bucket=c")
		}
		w.edits("mine")
		leavesDuring("Save", "fail()", "k: The write may have happened")
		w.runs(`document.querySelector('.banner a').click()`)
		leavesDuring("Save", "proceed()", "Saved k in b.")
		assert.Equal(t, "mine", string(s.newestK().Value))

		w.do(chromedp.Navigate(s.URL()+keyFragment+"&pane=ttl"), chromedp.SendKeys(chromedp.CSS("input[name=ttl]"), "soon"))
		leavesDuring("Set TTL", "proceed()", `k: TTL: "soon" is not a duration`)
		w.do(chromedp.Navigate(s.URL()+"#bucket=b&pane=settings"), chromedp.SendKeys(textField, "text"))
		leavesDuring("Save", "proceed()", "Saved the settings of b.")
		w.do(chromedp.Navigate(s.URL() + "#bucket=b&pane=restore"))
		w.previews("k mine old")
		leavesDuring("Revert 1 key in the whole bucket", "proceed()", "Reverted 1 key")
	})

	t.Run("a slow search", func(t *testing.T) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 1, "apple", "1", "pear", "2", "plum", "3") })
		w := open(t, browser, s.URL()+"#bucket=b")
		w.shows("apple 1 pear 2 plum 3")
		w.runs(`const real = fetch, held = new Promise(resolve => { window.proceed = resolve })
			window.fetch = (url, options) => url.includes('search=') ? held.then(() => real(url, options)) : real(url, options)`)
		w.do(chromedp.SendKeys(chromedp.CSS("input[type=search]"), "pear"))
		w.until(`text => document.querySelector('.keys').textContent.includes(text)`, "Loading…")
		w.lacks("found")
		w.runs("proceed()")
		w.shows("pear 2 1 key found")
	})
}

func TestBrowserTakesLongKeys(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		deep := strings.Repeat("token.", 599)
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 5, deep+"a", "old", deep+"b", "next") })
		w := open(t, s.URL()+"#bucket=b&key="+deep+"a")
		w.edits("mine")
		w.press("Save")
		w.shows("token.token.a. Undo in b")
		w.until(`selector => { const notice = document.querySelector(selector); return notice.scrollHeight <= notice.clientHeight }`, ".notice p")
		w.do(chromedp.Navigate(s.URL() + "#bucket=b&key=" + deep + "b"))
		w.until("want => document.querySelector('section[aria-label=Value] pre')?.innerText === want", "next")

		w.press("TTL…")
		w.shows("The key does not expire.")
		s.change(func(db *kv.DB) { bucket(t, db, "b", 5, deep+"b", "theirs") })
		w.do(chromedp.SendKeys(chromedp.CSS("input[name=ttl]"), "1h"))
		w.shows("next→theirs")
		w.press("Set TTL")
		w.shows("token.token.b has changed in the meantime.")
		w.fits()
	})
}
