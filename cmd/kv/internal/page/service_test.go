package page

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// startService shares the directory of a site until stop is called.
func (s *site) startService(opts natskv.ShareOptions) (db *kv.DB, stop func()) {
	db, err := kv.Open(s.source.Name, kv.SyncNever())
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = db.Close() })
	_, err = natskv.ShareWith(db, opts)
	require.NoError(s.t, err)
	return db, func() { require.NoError(s.t, db.Close()) }
}

func TestWriteFailsIfThePageHasMissedTheStopOfTheService(t *testing.T) {
	t.Parallel()
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "flags", 5, "k", "1") })
	_, stop := s.startService(natskv.ShareOptions{})
	require.Equal(t, http.StatusOK, s.ask("POST", "write", "2", nil, "bucket", "flags", "key", "k", "last", "1", "checked", ""))
	stop()
	require.Equal(t, http.StatusLocked, s.ask("POST", "write", "3", nil, "bucket", "flags", "key", "k", "last", "2", "checked", ""))
	assert.Equal(t, serviceStopped, s.source.probeService(t.Context()))
	assert.Equal(t, http.StatusOK, s.ask("POST", "write", "3", nil, "bucket", "flags", "key", "k", "last", "2"))
}

func TestBrowserSaysThatTheServiceHasStopped(t *testing.T) {
	t.Parallel()
	const warning = "nothing checks your writes"
	s := newSite(t, func(db *kv.DB) { bucket(t, db, "flags", 5, "k", "1") })
	_, stop := s.startService(natskv.ShareOptions{})
	w := open(t, openBrowser(t), s.URL()+"#bucket=flags&key=k")
	w.press("Edit")
	w.press("Save")
	w.shows("Saved k.")
	w.shows("The value is the same.") // the revision that Delete replaces
	w.lacks(warning)

	stop()
	w.shows(warning)
	w.shows("service stopped")
	w.press("Delete")
	w.shows("Deleted k.")

	s.startService(natskv.ShareOptions{})
	w.until("text => !"+shownText+".includes(text)", warning)
}
