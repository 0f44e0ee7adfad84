package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// spoil gives keys the value "bad", with an author.
func spoil(t *testing.T, b *kv.Bucket, name string, keys ...string) {
	for _, key := range keys {
		_, err := b.PutString(t.Context(), key, "bad", kv.Headers(author(name)))
		require.NoError(t, err)
	}
}

func TestRollbackByWriterSparesOtherWrites(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 5, "a", "old", "b", "old", "c", "old")
			bucket(t, db, "shop", 5, "a", "good", "other", "good")
			spoil(t, b, "job", "a", "b", "c", "new")
			bucket(t, db, "shop", 5, "b", "good")
		})
		assert.Equal(t, []writerShare{{"Author: job", 3}}, s.preview(3).Writers)
		p := s.preview(3, "by", "Author: job")
		assert.Equal(t, []string{"a", "c", "new"}, keysOf(p.Plan))
		assert.Equal(t, []string{"b"}, p.Spared.Later)

		s.change(func(db *kv.DB) { bucket(t, db, "shop", 5, "c", "good") })
		require.Eventually(t, func() bool { return s.values("")["c"] != "bad" }, time.Minute, time.Millisecond)
		body, err := json.Marshal(p.Plan)
		require.NoError(t, err)
		var result preview
		require.Equal(t, http.StatusOK, s.ask("POST", "back", string(body), &result, "bucket", "shop", "at", "3", "by", "Author: job", "plan", ""))
		assert.Equal(t, []string{"b", "c"}, result.Spared.Later)
		assert.Equal(t, map[string]string{"a": "good", "b": "good", "c": "good", "other": "good"}, s.values(""))

		for _, by := range []string{"", "Author", "Author: nobody"} {
			assert.Equal(t, http.StatusBadRequest, s.ask("GET", "back", "", new(struct{}), "bucket", "shop", "at", "3", "by", by), by)
		}
	})
}

func TestKeysThatAreLeftAloneObeyTheSearch(t *testing.T) {
	s := newSite(t, func(db *kv.DB) {
		bucket(t, db, "shop", 5, "west.1", "bad", "west.2", "bad", "east.1", "bad")
		bucket(t, db, "shop", 5, "west.2", "later", "west.3", "later", "east.1", "later", "east.2", "later")
	})
	all := s.preview(0, "until", "3").Spared
	assert.Equal(t, &sparedKeys{Later: []string{"east.1", "west.2"}, Outside: 2}, all)
	assert.Equal(t, &sparedKeys{Later: []string{"west.2"}, Outside: 1}, s.preview(0, "until", "3", "search", "west").Spared)
}

func TestRollbackOfAFullBucketReportsEvictions(t *testing.T) {
	s := newSite(t, func(db *kv.DB) {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "shop", History: 5, Evict: true, MaxBytes: 3500})
		require.NoError(t, err)
		for i, key := range []string{"setting", "price", "price"} {
			_, err := b.PutString(t.Context(), key, strings.Repeat(fmt.Sprint(i), 1000))
			require.NoError(t, err)
		}
	})
	assert.True(t, s.preview(2).MayEvict)
	var result preview
	require.Equal(t, http.StatusOK, s.apply(2, s.preview(2).Plan, &result))
	assert.Contains(t, result.Note, "has evicted 1 key: setting.")
}

func TestBrowserRevertsOneWriterFromTheBackupOnAPhone(t *testing.T) {
	t.Parallel()
	const job = "<b>job</b> & co"
	browser := openBrowser(t)
	dir := t.TempDir()
	var begin string
	s := newSite(t, func(db *kv.DB) {
		b := bucket(t, db, "shop", 1, "jam", "old", "oil", "old", "tea", "old")
		begin = savePoint(t, db, dir)
		bucket(t, db, "shop", 1, "tea", "good", "order", "paid")
		savePoint(t, db, dir)
		spoil(t, b, job, "jam", "oil", "tea")
		savePoint(t, db, dir)
		bucket(t, db, "shop", 1, "oil", "good")
		savePoint(t, db, dir)
	})
	s.useBackup(dir, nil)
	w := open(t, browser, s.URL()+"#bucket=shop&pane=restore&time="+url.QueryEscape(begin))
	w.do(chromedp.EmulateViewport(390, 700))
	w.press("Author: " + job + " (2 of 4 keys)")
	w.shows("Revert the writes of “Author: " + job + "”")
	w.shows("Left alone: 1 key written after")
	w.previews("jam bad old tea bad good")
	w.until(`selector => document.querySelector(selector).getBoundingClientRect().bottom < innerHeight`, ".plan ins")
	s.change(func(db *kv.DB) { bucket(t, db, "shop", 1, "jam", "late") })
	w.press("Revert 2 keys in the whole bucket")
	w.shows("Left alone 2 keys with later writes, which may still have the reverted data: jam, oil Written since the preview: jam")
	require.Equal(t, map[string]string{"jam": "late", "oil": "good", "order": "paid", "tea": "good"}, s.values(""))
}
