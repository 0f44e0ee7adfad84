package page

import (
	"encoding/json"
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// config returns the configuration of the bucket "shop".
func (s *site) config() kv.Config {
	s.t.Helper()
	b, err := s.source.Bucket(s.t.Context(), "shop")
	require.NoError(s.t, err)
	return b.Config()
}

// reconfigure changes the bucket "shop" as another program does.
func (s *site) reconfigure(change func(*kv.Config)) {
	s.t.Helper()
	s.change(func(db *kv.DB) {
		b, err := db.Bucket(s.t.Context(), "shop")
		require.NoError(s.t, err)
		cfg := b.Config()
		change(&cfg)
		_, err = db.UpdateBucket(s.t.Context(), cfg)
		require.NoError(s.t, err)
	})
}

// form returns the values of the settings of the bucket "shop".
func (s *site) form() map[string]string {
	s.t.Helper()
	var fields []formField
	require.Equal(s.t, http.StatusOK, s.ask("GET", "settings", "", &fields, "bucket", "shop"))
	values := map[string]string{}
	for _, field := range fields {
		values[field.Name] = field.Value
	}
	return values
}

// submit sends the settings in typed, and returns the status with the error or the question.
func (s *site) submit(shown, typed map[string]string) (status int, message string) {
	s.t.Helper()
	status, message, _ = s.submitWith("", shown, typed)
	return status, message
}

// submitConfirmed is submit for a user who confirms the question.
func (s *site) submitConfirmed(shown, typed map[string]string) (message string) {
	s.t.Helper()
	_, _, token := s.submitWith("", shown, typed)
	_, message, _ = s.submitWith(token, shown, typed)
	return message
}

func (s *site) submitWith(confirmed string, shown, typed map[string]string) (status int, message, token string) {
	s.t.Helper()
	edits := map[string]edit{}
	for name, text := range typed {
		edits[name] = edit{Shown: shown[name], Typed: text}
	}
	body, err := json.Marshal(edits)
	require.NoError(s.t, err)
	var answer struct{ Error, Question, Token string }
	status = s.ask("POST", "settings", string(body), &answer, "bucket", "shop", "confirmed", confirmed)
	return status, answer.Error + answer.Question, answer.Token
}

func TestSettings(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "1", "k", "2", "k", "3") })
		s.reconfigure(func(cfg *kv.Config) { cfg.Metadata = map[string]string{"old": "1", "lines": "a\nb"} })
		typed := map[string]string{
			"description": "a\n<b>", "history": "7", "ttl": "14d", "marker-ttl": "1m30s",
			"max-value-size": "1000", "max-bucket-size": "10MiB", "metadata": "a=b=c\nteam=blue",
			"evict": "on", "compress": "on",
		}
		require.Empty(t, s.submitConfirmed(s.form(), typed))
		require.Subset(t, s.form(), typed)
		want := kv.Config{
			Bucket: "shop", Description: "a\n<b>", History: 7, TTL: 14 * 24 * time.Hour, LimitMarkerTTL: 90 * time.Second,
			MaxValueSize: 1000, MaxBytes: 10 << 20, Metadata: map[string]string{"a": "b=c", "team": "blue", "lines": "a\nb"},
			Evict: true, Compression: true,
		}
		require.Equal(t, want, s.config())

		for name, text := range map[string]string{
			"history": "65", "ttl": "7", "marker-ttl": "-1s", "max-value-size": "3GiB", "max-bucket-size": "1,5GB",
			"metadata": "natskv.x=1", "replicas": "3", "evict": "yes",
		} {
			status, message := s.submit(s.form(), map[string]string{"description": "other", name: text})
			require.Equal(t, http.StatusBadRequest, status, message)
			require.Equal(t, want, s.config(), message)
		}

		shown := s.form()
		s.reconfigure(func(cfg *kv.Config) { cfg.Description = "theirs" })
		status, _ := s.submit(shown, map[string]string{"description": "mine"})
		require.Equal(t, http.StatusConflict, status)

		shorter := map[string]string{"history": "1", "ttl": "", "max-value-size": "", "evict": "", "compress": ""}
		_, message := s.submit(shown, shorter)
		require.Contains(t, message, "Each key keeps only its newest revision. As of now, that removes 2 revisions.")
		require.Len(t, s.revisions("shop", "k"), 3)
		require.Empty(t, s.submitConfirmed(shown, shorter))
		want.Description, want.History, want.TTL, want.MaxValueSize = "theirs", 1, 0, -1
		want.Evict, want.Compression = false, false
		require.Equal(t, want, s.config())
	})
}

func TestSmallerBucketOnServerAsks(t *testing.T) {
	s := newRemoteSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "color", "red") })
	_, message := s.submit(s.form(), map[string]string{"max-bucket-size": "2"})
	require.Contains(t, message, "The oldest revisions")
	require.EqualValues(t, -1, s.config().MaxBytes)
}

func TestEvictionAsks(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "k", "1", "k", "2", "k", "3") })
		s.reconfigure(func(cfg *kv.Config) { cfg.MaxBytes = 4 })
		evict := map[string]string{"evict": "on"}
		_, message := s.submit(s.form(), evict)
		require.Contains(t, message, "so keys can lose their values. As of now, the bucket is ")
		require.Len(t, s.revisions("shop", "k"), 3)

		require.Empty(t, s.submitConfirmed(s.form(), evict))
		require.Len(t, s.revisions("shop", "k"), 2)
		_, message = s.submit(s.form(), map[string]string{"description": "full"})
		require.Empty(t, message, "the limit is not new")
	})
}

func TestSetTTL(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		headers := map[string][]string{"Author": {"ann"}}
		s := newSite(t, func(db *kv.DB) {
			_, err := bucket(t, db, "shop", 5).Put(t.Context(), "k", []byte("\x00\xff"), kv.Headers(headers))
			require.NoError(t, err)
		})
		set := func(last int, ttl string) (status int, message string) {
			var answer struct{ Error, Note string }
			status = s.ask("POST", "ttl", "", &answer, "bucket", "shop", "key", "k", "last", strconv.Itoa(last), "ttl", ttl)
			return status, answer.Error + answer.Note
		}
		requireTTL := func(revision uint64, want time.Duration) {
			e, err := s.get(t.Context(), "shop", "k", revision)
			require.NoError(t, err)
			require.Equal(t, "\x00\xff", string(e.Value))
			require.Equal(t, headers, e.Headers)
			require.Equal(t, want, max(e.Expires.Sub(e.Created), 0))
		}
		if !s.source.IsDirectory {
			_, message := set(1, "1h")
			require.Contains(t, message, "only if its bucket has a marker TTL")
			s.reconfigure(func(cfg *kv.Config) { cfg.LimitMarkerTTL = time.Second })
		}
		status, message := set(1, "1h")
		require.Equal(t, http.StatusOK, status, message)
		requireTTL(2, time.Hour)

		status, _ = set(1, "2h")
		require.Equal(t, http.StatusConflict, status)
		status, _ = set(2, "soon")
		require.Equal(t, http.StatusBadRequest, status)
		status, _ = set(2, "0")
		require.Equal(t, http.StatusOK, status)
		requireTTL(3, 0)

		s.reconfigure(func(cfg *kv.Config) { cfg.TTL = 24 * time.Hour })
		_, message = set(3, "7d")
		require.Equal(t, "It expires after 1d, the TTL of the bucket. "+
			"Headers are copied from earlier revisions: Author. The flag --header of kv ui replaces them.", message)
	})
}
