package page

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv"
)

// searches replaces the text of the search.
func (w window) searches(text string) {
	w.t.Helper()
	w.runs(fmt.Sprintf(`const field = document.querySelector('input[type=search]')
		field.value = %q
		field.dispatchEvent(new Event('input'))`, text))
}

func TestBrowserSelectsNoKeyByItself(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	// The job has written the revisions 4 to 6.
	spoiled := func(t *testing.T, fragment string) (*site, window) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 9, "tea.1", "good", "tea.2", "good", "jam", "good")
			putAll(t, b, "job", "bad", "tea.1", "tea.2", "jam")
		})
		return s, open(t, browser, s.URL()+"#bucket=shop&pane=back&"+fragment)
	}

	t.Run("keys that are written during a search", func(t *testing.T) {
		for _, picks := range []bool{true, false} {
			s, w := spoiled(t, "at=3")
			w.shows("3 of 3 keys selected")
			if picks {
				w.press("Select no key")
			}
			w.searches("tea")
			w.shows("of 2 keys selected")
			w.press("Select all keys")
			s.change(func(db *kv.DB) { bucket(t, db, "shop", 9, "order", "paid", "jam", "corrected") })
			w.searches("")
			w.shows("2 of 4 keys selected")
			w.press("Revert 2 keys in the whole bucket")
			w.shows("Reverted 2 keys")
			assert.Equal(t, map[string]string{"tea.1": "good", "tea.2": "good", "jam": "corrected", "order": "paid"}, s.values(""))
		}
	})

	t.Run("another comparison, and another choice of writes", func(t *testing.T) {
		s, w := spoiled(t, "at=3")
		w.shows("3 of 3 keys selected")
		s.change(func(db *kv.DB) { putAll(t, bucket(t, db, "shop", 9), "job", "new", "first") })
		w.press("Author: job (3 of 3 keys)")
		w.shows("3 of 4 keys selected")
		s.change(func(db *kv.DB) { putAll(t, bucket(t, db, "shop", 9), "job", "new", "second", "jam") })
		w.press("Compare again")
		w.shows("3 of 5 keys selected")
	})

	t.Run("a reload", func(t *testing.T) {
		s, w := spoiled(t, "at=3")
		w.shows("3 of 3 keys selected")
		s.change(func(db *kv.DB) { bucket(t, db, "shop", 9, "order", "paid") })
		w.do(chromedp.Reload())
		w.shows("0 of 4 keys selected")
		w.shows("Not selected: 4 keys that appeared or changed")
	})

	t.Run("two changes of the URL at once are no revisit", func(t *testing.T) {
		_, w := spoiled(t, "at=4")
		w.shows("2 of 2 keys selected")
		w.runs(`location.hash = 'bucket=shop'; location.hash = 'bucket=shop&pane=back&at=3'`)
		w.shows("3 of 3 keys selected")
	})

	t.Run("another rollback after an abandoned one", func(t *testing.T) {
		_, w := spoiled(t, "at=3")
		w.press("Select no key")
		w.shows("0 of 3 keys selected")
		ask := func(at, want string) {
			w.runs(`location.hash = 'bucket=shop&at=` + at + `'`)
			w.press("Revert the whole bucket…")
			w.shows(want)
		}
		ask("3", "0 of 3 keys selected")
		ask("4", "2 of 2 keys selected")
	})

	t.Run("a wider period", func(t *testing.T) {
		_, w := spoiled(t, "at=3&until=5&by=Author:+job")
		w.press("Revert tea.1")
		w.press("Widen the period")
		w.shows("2 of 3 keys selected")
		w.until(`selector => !document.querySelector(selector).checked`, `[aria-label="Revert tea.1"]`)
	})

	t.Run("Back after a confirmation, and after Cancel", func(t *testing.T) {
		_, w := spoiled(t, "at=3&search=tea")
		w.press("Revert tea.1")
		w.press("Revert 1 key matching “tea”")
		w.shows("Reverted 1 key")
		w.shows("Recent changes tea.2")
		w.runs("history.back()")
		w.shows("0 of 1 key selected")
		w.searches("")
		w.shows("0 of 2 keys selected")
		w.press("Cancel")
		w.shows("Changes until then")
		w.runs("history.back()")
		w.shows("0 of 2 keys selected")

		w.press("Cancel")
		w.press("Revert the whole bucket…")
		w.shows("2 of 2 keys selected")
	})
}
