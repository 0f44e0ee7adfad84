package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
	repo "github.com/revkv/kv/internal/outer/repository"
)

func (s *site) chartOf(parameters ...string) (c chart, writes []uint64) {
	s.t.Helper()
	require.Equal(s.t, http.StatusOK, s.ask("GET", "chart", "", &c, append(parameters, "bucket", "shop")...))
	for _, e := range c.Edges[1:] {
		writes = append(writes, e.Writes)
	}
	return c, writes
}

func sum(numbers []uint64) (total uint64) {
	for _, n := range numbers {
		total += n
	}
	return total
}

func TestChartOfABackupCountsTrimmedWritesDownToPoints(t *testing.T) {
	t.Parallel()
	const points, burst = chartBars + 10, 30
	dir := t.TempDir()
	s := newSite(t, func(db *kv.DB) {
		for i := range points {
			bucket(t, db, "shop", 1, "a", "1")
			if i == burst {
				bucket(t, db, "shop", 1, "a", "2", "a", "3")
			}
			savePoint(t, db, dir)
		}
	})
	s.useBackup(dir, nil)
	whole, writes := s.chartOf()
	assert.True(t, whole.FromBackup && whole.Whole && !whole.Points)
	assert.EqualValues(t, points-1+2, sum(writes))

	var seen []uint64
	for i := 1; i < len(whole.Edges); i += chartBars / 4 {
		last := whole.Edges[min(i+chartBars/4, len(whole.Edges)-1)]
		if part, writes := s.chartOf("from", fmt.Sprint(whole.Edges[i-1].Time), "to", fmt.Sprint(last.Time)); part.Points {
			assert.Subset(t, []uint64{1, 3}, writes)
			seen = append(seen, writes...)
		}
	}
	assert.NotEmpty(t, seen)

	kept, writes := s.chartOf("history", "")
	assert.False(t, kept.FromBackup)
	assert.EqualValues(t, 1, sum(writes))
}

func TestChartMarksARecreatedBucket(t *testing.T) {
	t.Parallel()
	for revisions := 1; revisions <= 3; revisions++ { // fewer than before, as many, and more
		dir := t.TempDir()
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 1, "a", "1", "a", "2")
			savePoint(t, db, dir)
			require.NoError(t, db.DeleteBucket(t.Context(), "shop"))
			for range revisions {
				bucket(t, db, "shop", 1, "a", "3")
			}
			savePoint(t, db, dir)
			bucket(t, db, "shop", 2, "a", "4") // another configuration is not another bucket
			savePoint(t, db, dir)
		})
		s.useBackup(dir, nil)
		c, writes := s.chartOf()
		assert.Equal(t, []uint64{0, 1}, writes)
		assert.True(t, c.Edges[1].Restarts)
	}
}

// The backup has the writes of a database that was then restored to its first revision.
func TestRollbackWithAnEndLeavesKeysFromBeforeItsBeginning(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var begin string
	s := newSite(t, func(db *kv.DB) {
		bucket(t, db, "shop", 5, "a", "good")
		newSite(t, func(abandoned *kv.DB) {
			bucket(t, abandoned, "shop", 5, "a", "good", "a", "bad")
			begin = savePoint(t, abandoned, dir)
		})
		bucket(t, db, "shop", 5, "b", "selected")
	})
	s.useBackup(dir, nil)
	var p preview
	end := time.Now().UTC().Format(repo.TimeLayout)
	require.Equal(t, http.StatusOK, s.ask("GET", "back", "", &p, "bucket", "shop", "backup", begin, "until", end, "plan", ""))
	assert.Equal(t, []string{"b"}, keysOf(p.Plan))

	require.Equal(t, http.StatusOK, s.ask("GET", "back", "", &p, "bucket", "shop", "backup", begin, "plan", ""))
	assert.ElementsMatch(t, []string{"a", "b"}, keysOf(p.Plan), "without an end, the whole state returns")
}

func TestRollbackWithAnEndSparesLaterWrites(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "shop", 5, "a", "good", "b", "good", "c", "good")
			bucket(t, db, "shop", 5, "a", "bad", "b", "bad", "c", "bad", "z", "bad")
			bucket(t, db, "shop", 5, "b", "later")
		})
		c, writes := s.chartOf()
		assert.EqualValues(t, 8, sum(writes))
		assert.Equal(t, []string{"0", "8"}, []string{c.Edges[0].Moment, c.Edges[len(c.Edges)-1].Moment})

		p := s.preview(3, "until", "7", "limit", "1", "by_kind", "")
		assert.Equal(t, []string{"z", "a", "c"}, keysOf(p.Plan))
		assert.Equal(t, rollback.Deletes, p.Plan[0].Kind)
		assert.Equal(t, "z", p.Changes[0].Key, "a cut preview shows the deletion")
		assert.Equal(t, []string{"b"}, p.Spared.Later)

		s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "c", "during the preview") })
		require.Eventually(t, func() bool { return s.values("")["c"] != "bad" }, time.Minute, time.Millisecond)
		body, err := json.Marshal(p.Plan)
		require.NoError(t, err)
		var result preview
		require.Equal(t, http.StatusOK, s.ask("POST", "back", string(body), &result, "bucket", "shop", "at", "3", "until", "7", "plan", ""))
		assert.Equal(t, 2, result.Count)
		assert.Equal(t, []string{"b", "c"}, result.Spared.Later)
		assert.Equal(t, map[string]string{"a": "good", "b": "later", "c": "during the preview"}, s.values(""))
	})
}

// barAt returns the middle of one of the bars of the chart.
func (w window) barAt(bar int) (x, y float64) {
	w.t.Helper()
	at, err := chromedp.Run(w.ctx, chromedp.Evaluate[[]float64](fmt.Sprintf(`(() => {
		const {x, y, width, height} = document.querySelectorAll('.drawing .column')[%d].getBoundingClientRect()
		return [x + width / 2, y + height / 2]
	})()`, bar)))
	require.NoError(w.t, err)
	return at[0], at[1]
}

// A job has overwritten the keys beyond their history, between good writes. It is in bars 4 and 5.
func TestBrowserRevertsABurstInTheChart(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	for name, selectBurst := range map[string]func(w window){
		"mouse": func(w window) {
			fromX, y := w.barAt(5)
			toX, _ := w.barAt(4)
			w.do(chromedp.MouseEvent("mousePressed", fromX, y, chromedp.ButtonLeft, chromedp.ClickCount(1)),
				chromedp.MouseEvent("mouseMoved", toX, y, chromedp.ButtonLeft),
				chromedp.MouseEvent("mouseReleased", toX, y, chromedp.ButtonLeft, chromedp.ClickCount(1)))
		},
		"keyboard": func(w window) {
			w.do(chromedp.Focus(chromedp.CSS("input[aria-label=Beginning]")))
			for _, writes := range []string{"17", "16", "15", "14"} {
				w.do(chromedp.KeyEvent(kb.ArrowRight))
				w.shows(writes + " writes selected")
				w.selectionIsStored()
			}
			w.do(chromedp.KeyEvent(kb.Tab + kb.Tab))
			w.hasFocus("input[aria-label=End]")
			for _, writes := range []string{"13", "12", "11", "10"} {
				w.do(chromedp.KeyEvent(kb.ArrowLeft))
				w.shows(writes + " writes selected")
				w.selectionIsStored()
			}
		},
		"finger": func(w window) {
			w.do(chromedp.EmulateViewport(390, 800, chromedp.EmulateMobile, chromedp.EmulateTouch))
			w.until(`_ => innerWidth === 390`, "")
			w.do(chromedp.TapXY(w.barAt(4)))
			w.shows("5 writes selected")
			w.do(chromedp.TapXY(w.barAt(5)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			s := newSite(t, func(db *kv.DB) {
				point := func(pairs ...string) {
					bucket(t, db, "shop", 2, pairs...)
					savePoint(t, db, dir)
				}
				point("jam", "old", "tea", "old")
				for range 4 {
					point("tea", "good")
				}
				point("jam", "bad", "tea", "bad", "jam", "bad", "tea", "bad", "tea", "bad")
				_, err := bucket(t, db, "shop", 2).PutString(t.Context(), "zinc", "bad", kv.Headers(author("job")))
				require.NoError(t, err)
				point("jam", "bad", "tea", "bad", "jam", "bad", "tea", "bad")
				for range 4 {
					point("jam", "later")
				}
			})
			s.useBackup(dir, nil)
			w := open(t, browser, s.URL()+"#bucket=shop")
			w.press("Writes over time")
			w.shows("From the backup")
			w.shows("Each bar is one restore point of the backup. The highest has 5 writes.")
			selectBurst(w)
			w.shows("10 writes selected")
			w.selectionIsStored()

			w.press("Zoom to the end")
			w.until(`view => location.hash.includes(view)`, "view=")
			w.press("Revert these writes…")
			w.shows("Revert the selected writes in the whole bucket")
			w.shows("1 to delete, 1 to overwrite")
			w.until(`_ => { history.back(); return true }`, "")
			w.until(`view => location.hash.includes(view) && Boolean(document.querySelector('.drawing .selected'))`, "view=")

			w.press("Revert these writes…")
			w.shows("Left alone: 1 key written after")
			w.shows("zinc bad deleted Written")
			w.shows("Author: job tea bad good")
			w.press("Revert 2 keys in the whole bucket")
			w.shows("Left alone 1 key with later writes, which may still have the reverted data: jam")
			require.Equal(t, map[string]string{"jam": "later", "tea": "good"}, s.values(""))
		})
	}
}

// pointsAfter returns a repository with a first point, and a point with one write after each pause.
func pointsAfter(t *testing.T, pauses []time.Duration) string {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		db, err := kv.Open(t.TempDir(), kv.SyncNever())
		require.NoError(t, err)
		for _, pause := range append([]time.Duration{0}, pauses...) {
			time.Sleep(pause)
			bucket(t, db, "shop", 1, "a", "1")
			savePoint(t, db, dir)
		}
		require.NoError(t, db.Close())
	})
	return dir
}

// Of 200 s, an outage takes 45 s, and two idle points take 2 min. The label of a pause of 15 s
// would overlap that of the outage.
func TestBrowserShowsTheTimeThatPointsCover(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	pauses := slices.Repeat([]time.Duration{time.Second}, 24)
	pauses[0] = 15 * time.Second
	pauses[2] = 45 * time.Second
	pauses[20] = time.Minute
	pauses[21] = time.Minute
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 1, "a", "1") })
	s.useBackup(pointsAfter(t, pauses), nil)
	for _, width := range []int64{1280, 390} {
		w := open(t, browser, s.URL()+"#bucket=shop&pane=chart")
		w.do(chromedp.EmulateViewport(width, 800))
		w.until(`width => innerWidth === Number(width)`, fmt.Sprint(width))
		w.until(`want => [...document.querySelectorAll('.scale text')].map(label => label.textContent).join() === want`, "45 s,2 min")
		w.until(`want => document.querySelectorAll('.scale .long').length === Number(want)`, "4")

		w.do(chromedp.MouseClickXY(w.barAt(2)))
		w.shows("1 write selected. The selection spans 45 s.")
		w.until(`want => {
			const [scale, band] = ['.scale', '.scale .selected'].map(selector => document.querySelector(selector).getBoundingClientRect())
			return (100 * (band.right - scale.left) / scale.width).toFixed(1) === want
		}`, "30.5") // the outage ends after 61 s
	}
}

// selectionIsStored waits until the URL has the selection that the chart shows.
func (w window) selectionIsStored() {
	w.t.Helper()
	w.until(`name => {
		const [shown, stored] = [document.querySelector('.chart .primary').hash, location.hash].map(hash => new URLSearchParams(hash))
		return shown.get('begin') === stored.get('begin') && shown.get('end') === stored.get('end')
	}`, "")
}

func TestBrowserRevertsFromTheChartOfTheHistory(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "new.a", "1", "new.b", "1", "other", "1") })
	w := open(t, browser, s.URL()+"#bucket=shop&pane=chart")
	w.shows("From the kept history of 5 revisions of each key, which omits trimmed writes.")
	w.shows("Select a burst")
	w.do(chromedp.MouseClickXY(w.barAt(0)))
	w.shows("selected.")
	w.do(chromedp.Focus(chromedp.CSS("input[aria-label=End]")), chromedp.KeyEvent(kb.End))
	w.shows("3 writes selected")
	w.selectionIsStored()
	s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "new.c", "later") })
	w.shows("4 keys")
	w.press("Revert these writes…")
	w.press("new.")
	w.press("Revert 2 keys in the folder “new.”")
	w.shows("Reverted 2 keys")
	require.Equal(t, map[string]string{"new.c": "later", "other": "1"}, s.values(""))
}

func TestBrowserCountsKeysDeletedAtAnUnknownTime(t *testing.T) {
	t.Parallel()
	browser := openBrowser(t)
	dir := t.TempDir()
	s := newSite(t, func(db *kv.DB) {
		bucket(t, db, "shop", 5, "jam", "good", "tea", "good")
		savePoint(t, db, dir)
		b := bucket(t, db, "shop", 5, "tea", "bad")
		_, err := b.Delete(t.Context(), "jam")
		require.NoError(t, err)
		require.NoError(t, b.PurgeDeletes(t.Context(), -1))
		savePoint(t, db, dir)
	})
	s.useBackup(dir, nil)
	w := open(t, browser, s.URL()+"#bucket=shop&pane=chart")
	w.shows("Select a burst")
	w.do(chromedp.MouseClickXY(w.barAt(0)))
	w.shows("selected.")
	w.selectionIsStored()
	w.press("Revert these writes…")
	w.press("Revert 1 key in the whole bucket")
	w.shows("Left alone 1 key deleted at an unknown time: jam")
}
