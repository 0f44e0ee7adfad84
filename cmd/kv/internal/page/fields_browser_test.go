package page

import (
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// An opener opens a page at the width of a test.
type opener func(t *testing.T, url string) window

// atBothWidths runs a test in a wide window and on a phone.
func atBothWidths(t *testing.T, test func(*testing.T, opener)) {
	t.Parallel()
	browser := openBrowser(t)
	for _, width := range []int64{1280, 390} {
		t.Run(fmt.Sprint(width, " px"), func(t *testing.T) {
			test(t, func(t *testing.T, url string) window {
				w := open(t, browser, url)
				w.do(chromedp.EmulateViewport(width, 800))
				w.reopen()
				return w
			})
		})
	}
}

// unfold opens the notes of the preview, which a phone folds.
func (w window) unfold() {
	w.t.Helper()
	w.until(`selector => {
		document.querySelector('.rollback details')?.setAttribute('open', '')
		return Boolean(document.querySelector(selector))
	}`, ".remarks")
}

// fits checks that the pane needs no horizontal scrolling.
func (w window) fits() {
	w.t.Helper()
	w.until(`selector => { const pane = document.querySelector(selector); return pane.scrollWidth <= pane.clientWidth }`, ".detail")
}

func TestBrowserRevertsFields(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		const history = 10
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", history)
			putAll(t, b, "ann", record(9, 1), "fig", "jam", "oil", "tea")
			putAll(t, b, "job", record(0, 1), "fig", "jam", "oil", "tea")
			putAll(t, b, "ann", record(0, 2), "jam", "new")
		})
		w := open(t, s.URL()+"#bucket=shop&at=4&pane=back")
		w.shows("Fields that differ: price 4 keys note 1 key With none checked, whole values are reverted.")
		w.press("Revert the field price")
		w.shows("Revert the field “price” in the whole bucket to revision 4")
		w.reopen()
		w.shows("Every change of this field since then is undone, even a good one.")
		w.previews("fig price 0 price 9 jam price 0 price 9 oil price 0 price 9 tea price 0 price 9")
		w.until(`text => !document.querySelector('.plan').textContent.includes(text)`, "Author")
		w.unfold()
		w.shows("Left alone: 1 key created or deleted since, or with a value that is no JSON object: new")
		w.fits()

		s.edit(history, "fig", record(5, 1), "tea", record(0, 3))
		damaged := s.values("")
		w.press("Revert 4 keys in the whole bucket")
		w.shows("Reverted the field “price” of 3 keys in the whole bucket to revision 4.")
		w.shows("Check 1 key whose field “price” keeps the change of another write: fig")
		w.shows("no JSON object: new")
		assert.Equal(t, map[string]string{
			"fig": record(5, 1), "jam": record(9, 2), "new": record(0, 2), "oil": record(9, 1), "tea": record(9, 3),
		}, s.values(""))
		w.until(`text => !location.hash.includes(text)`, "field")
		w.press("Undo all in shop")
		w.until(`text => !`+shownText+`.includes(text)`, "Reverted")
		assert.Equal(t, damaged, s.values(""))
	})
}

func TestBrowserRevertsFieldsOfAPeriod(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 10)
			putAll(t, b, "ann", record(9, 1), "fig", "jam", "tea")
			putAll(t, b, "job", record(0, 1), "fig", "jam", "tea")
			putAll(t, b, "bob", record(0, 2), "jam")
			putAll(t, b, "ann", record(5, 1), "fig")
		})
		w := open(t, s.URL()+"#bucket=shop&at=3&until=6&pane=back")
		w.press("Merge with later edits")
		w.shows("With none checked, all of them are reverted.")
		w.press("Revert the field price")
		w.shows("Revert the field “price” in the selected writes in the whole bucket")
		w.shows("Later changes stay.")
		w.previews("jam price 0 price 9 tea price 0 price 9")
		w.lacks("Merge with later edits")
		w.lacks("Author: bob")
		w.until(`time => document.querySelector('.plan .headers').title.includes(time)`, fmt.Sprintf(".%09d", s.revisions("shop", "jam")[1].Created.Nanosecond()))
		w.unfold()
		w.shows("1 key whose field “price” keeps the change of another write: fig")
		w.press("Cancel")
		w.until(`text => !location.hash.includes(text)`, "field")
	})
}

func TestBrowserOffersTheFieldsOfKeysThatAreLeftAlone(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 10)
			putAll(t, b, "ann", record(9, 1), "jam", "oil", "tea")
			putAll(t, b, "job", record(0, 1), "jam", "tea")
			putAll(t, b, "ann", record(0, 2), "jam", "oil", "tea")
		})
		w := open(t, s.URL()+"#bucket=shop&at=3&until=5&pane=back")
		w.shows("Fields that differ: note 2 keys price 2 keys")
		w.shows("check it above. If the burst")
		w.press("Revert the field price")
		w.press("Revert 2 keys in the whole bucket")
		w.shows("Reverted the field “price” of 2 keys")
		assert.Equal(t, map[string]string{"jam": record(9, 2), "oil": record(0, 2), "tea": record(9, 2)}, s.values(""))
	})
}

// The bucket has lost the job's write of jam, and an archive has no writes.
func TestBrowserNamesKeysWithUnknownWrites(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		archive := filepath.Join(t.TempDir(), "backup.tar")
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 1, "jam", record(9, 1), "tea", record(9, 1))
			writeArchive(t, db, archive)
			bucket(t, db, "shop", 1, "jam", record(0, 1), "tea", record(0, 1), "jam", record(0, 2))
		})
		s.useBackup(archive, nil)
		w := open(t, s.URL()+"#bucket=shop&pane=restore&field=price&until="+url.QueryEscape(s.revisions("shop", "tea")[0].Created.Format(time.RFC3339Nano)))
		w.shows("Left alone: 1 key")
		w.unfold()
		w.shows("whose history does not show which write has changed the field: jam")
		w.press("Revert every change since the beginning, even a good one…")
		w.shows("2 of 2 keys selected")
		s.edit(1, "tea", record(0, 3))
		w.press("Revert 2 keys in the whole bucket")
		w.shows("Reverted the field “price” of 1 key")
		w.shows("which write has changed the field: tea Written since the preview: tea")
		w.lacks("Undo all")
		assert.Equal(t, map[string]string{"jam": record(9, 2), "tea": record(0, 3)}, s.values(""))
	})
}

func TestBrowserKeepsAFieldThatChangesBeforeALongerList(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	var keys []string
	for i := range 210 {
		keys = append(keys, fmt.Sprintf("item.%03d", i))
	}
	s := newSite(t, func(db *kv.DB) {
		b := bucket(t, db, "shop", 5)
		putAll(t, b, "ann", record(9, 1), keys...)
		putAll(t, b, "job", record(0, 1), keys...)
	})
	w := open(t, browser, s.URL()+"#bucket=shop&at=210&pane=back&field=price")
	w.shows("Not listed: 10 more keys.")
	s.edit(5, "item.000", record(5, 1), "item.001", record(0, 2))
	w.press("Show more changes")
	w.until(`selector => !document.querySelector(selector)`, ".rest")
	w.press("Revert 210 keys in the whole bucket")
	w.shows("Reverted the field “price” of 209 keys")
	values := s.values("")
	assert.Equal(t, record(5, 1), values["item.000"])
	assert.Equal(t, record(9, 2), values["item.001"])
}

func TestBrowserKeepsFieldNamesAsText(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		long := strings.Repeat("long", 500)
		labels := map[string]string{
			"example.org": `"example.org"`, `a,b&c=d "e"`: `"a,b&c=d \"e\""`, "<img src=x>": "<img src=x>",
			"a\u202eb": "a⟨U+202E⟩b", "מחיר": "מחיר", "": `""`, long: long,
		}
		value := func(n, note int) string {
			object := map[string]int{"note": note}
			for name := range labels {
				object[name] = n
			}
			data, err := json.Marshal(object)
			require.NoError(t, err)
			return string(data)
		}
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "a", value(9, 1), "a", value(0, 2)) })
		w := open(t, s.URL()+"#bucket=shop&at=1&pane=back&field=prize&field=a..b")
		w.shows("is no field")
		w.press("Revert the field a..b")
		w.shows("which no selected key has")
		w.press("Revert the field prize")
		w.shows("With none checked")
		checked := 0
		for _, label := range labels {
			w.press("Revert the field " + label)
			checked++
			w.until(`n => document.querySelectorAll('.fields input[checked]').length === Number(n)`, fmt.Sprint(checked))
			w.fits()
		}
		w.reopen()
		w.shows("Revert 7 fields in the whole bucket")
		w.press("Revert 1 key in the whole bucket")
		w.shows("Reverted 7 fields of 1 key")
		assert.Equal(t, value(9, 2), s.values("")["a"])

		w.do(chromedp.Navigate(s.URL() + "#bucket=shop&at=1&pane=back&field=" + long))
		w.shows("long 0 keys note 1 key")
		w.shows("The checked fields have no change to revert.")
		w.fits()
	})
}

func TestBrowserWidensThePeriodAndNamesGuesses(t *testing.T) {
	atBothWidths(t, func(t *testing.T, open opener) {
		for _, fromBackup := range []bool{false, true} {
			keys := []string{"a", "b", "c", "d", "e"}
			dir := t.TempDir()
			var points []string // after each write of the job
			s := newSite(t, func(db *kv.DB) {
				b := bucket(t, db, "shop", 10)
				putAll(t, b, "ann", record(9, 1), keys...)
				savePoint(t, db, dir)
				for _, key := range keys {
					putAll(t, b, "job", record(0, 1), key)
					points = append(points, url.QueryEscape(savePoint(t, db, dir)))
				}
				putAll(t, b, "ann", `{"note":2}`, "b", "c")
			})
			period := "pane=back&at=6&until=8"
			if fromBackup {
				s.useBackup(dir, nil)
				period = "pane=restore&time=" + points[0] + "&until=" + points[2]
			}
			address := s.URL() + "#bucket=shop&merge=on&by=Author:+job&" + period
			w := open(t, address)
			w.shows("The period leaves out 1 write with the header just before it. To revert that too, begin before")
			w.shows("or at revision 5. The period leaves out 2 writes with the header just after it.")
			w.shows("or at revision 10.")
			w.shows("field “price”")
			w.unfold()
			w.shows("2 keys whose field “price” is restored, although a later write may have emptied or removed it on purpose: b, c")
			w.press("Revert b")
			w.press("Revert 1 key in the whole bucket")
			w.shows("Reverted 1 key")
			w.shows("The period leaves out 1 write")
			w.shows("Check 1 key whose field “price” is restored, although a later write may have emptied or removed it on purpose: c")
			w.press("Close")

			w.do(chromedp.Navigate(address))
			w.press("Widen the period")
			w.shows("4 of 4 keys selected")
			w.lacks("leaves out")
		}
	})
}
