package page

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// newAutumnSite serves the bucket b with writes of a night in which the clocks of Berlin showed
// 02:30 twice. Revision 5 is trimmed, and revisions 6 and 7 are one commit.
func newAutumnSite(t *testing.T) *site {
	t.Helper()
	if _, err := time.LoadLocation("Europe/Berlin"); err != nil {
		t.Skip("needs a time zone database: ", err)
	}
	return newSite(t, func(db *kv.DB) {
		_, err := db.Import(t.Context(), strings.NewReader(
			`{"format":"revkv-export","version":1,"config":{"bucket":"b","history":10},"newest":8}
			{"revision":1,"key":"k","operation":"PUT","created":"2025-10-25T22:00:00.5Z","value":"1"}
			{"revision":2,"key":"k","operation":"PUT","created":"2025-10-26T00:30:00.000000001Z","value":"2"}
			{"revision":3,"key":"k","operation":"PUT","created":"2025-10-26T00:30:00.000000002Z","value":"3"}
			{"revision":4,"key":"k","operation":"PUT","created":"2025-10-26T01:30:00.9999999Z","value":"4"}
			{"revision":6,"key":"k","operation":"PUT","created":"2025-10-26T12:00:00.5Z","value":"6"}
			{"revision":7,"key":"k","operation":"PUT","created":"2025-10-26T12:00:00.5Z","value":"7"}
			{"revision":8,"key":"k","operation":"PUT","created":"2025-10-27T12:00:00.5Z","value":"8"}
			{"records":7}`))
		require.NoError(t, err)
	})
}

func TestMomentIsInTheZoneOfTheBrowser(t *testing.T) {
	s := newAutumnSite(t)
	for _, c := range []struct {
		text, zone, offset string
		want               uint64
	}{
		{"2025-10-26 00:45", "UTC", "0", 3},
		{"2025-10-26 00:45", "Europe/Berlin", "3600", 1}, // the offset of that time, not the present one
		{"2025-10-26 06:00", "No/Such_Zone", "19860", 1},
		{"2025-10-26 06:01", "", "19860", 3},
		{" 2025-10-26T02:30:00.000000001+02:00 ", "Asia/Tokyo", "32400", 2},
	} {
		var w written
		require.Equal(t, http.StatusOK, s.ask("GET", "moment", "", &w, "bucket", "b", "text", c.text, "zone", c.zone, "offset", c.offset))
		assert.Equal(t, c.want, w.Revision, c)
	}
}

func TestMomentBeforeTheKeptHistory(t *testing.T) {
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 1, "color", "red", "color", "blue") })
	var f failure
	require.Equal(t, http.StatusBadRequest, s.ask("GET", "moment", "", &f, "bucket", "b", "text", "yesterday"))
	require.Contains(t, f.Error, "kv ui --from <backup>")
}

func TestTrimmedRevisionHasNoTime(t *testing.T) {
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 1, "name", "x", "tea", "3", "tea", "0") })
	for at, isKept := range map[string]bool{"1": true, "2": false} {
		var l listing
		require.Equal(t, http.StatusOK, s.ask("GET", "keys", "", &l, "bucket", "b", "at", at))
		assert.Equal(t, isKept, !l.Time.IsZero(), at)
		assert.Equal(t, isKept, l.TimeSelects > 0, at)
	}
}

func TestBrowserPrintsTimesThatSelectTheirRevision(t *testing.T) {
	t.Parallel()
	s := newAutumnSite(t)
	w := open(t, openBrowser(t, chromedp.Env("TZ=Europe/Berlin")), s.URL()+"#bucket=b")
	field := chromedp.CSS("input[name=moment]")
	for _, c := range []struct{ typed, revision, printed string }{
		{"2025-10-26T02:30:00.000000001+02:00", "2", "2025-10-26T02:30:00.000000001+02:00. Revert"},
		{"2025-10-26T02:30:00.000000002+02:00", "3", "2025-10-26T02:30:00.000000002+02:00. Revert"},
		{"2025-10-26T02:30:00.999999900+01:00", "4", "2025-10-26T02:30:00.999999900+01:00. Revert"},
		{"2025-10-26 00:45", "1", "2025-10-26T00:00:00.500000000+02:00. Revert"},
		{"6", "6", "2025-10-26T13:00:00.500000000+01:00. That time selects revision 7."},
	} {
		w.shows("Show")
		w.do(chromedp.SetValue(field, ""), chromedp.SendKeys(field, c.typed+"\r"))
		w.shows("as it was at revision " + c.revision + ", " + c.printed)
	}
}
