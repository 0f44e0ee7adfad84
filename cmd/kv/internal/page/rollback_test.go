package page

import (
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A page brings back exactly what its preview has shown.
func TestBack(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			b := bucket(t, db, "shop", 5, "cart.1", "apple", "cart.2", "pear", "cart.1", "plum", "cart.3", "fig")
			_, err := b.Delete(t.Context(), "cart.2")
			require.NoError(t, err)
		})
		p := s.preview(2)
		require.Equal(t, 3, p.Count)
		require.Equal(t, "plum -> apple", text(p.Changes[0].Changes))
		require.Equal(t, "none -> pear", text(p.Changes[1].Changes))
		require.Equal(t, "fig -> none", text(p.Changes[2].Changes))
		require.EqualValues(t, 5, p.Newest)

		require.Equal(t, http.StatusConflict, s.apply(3, p.Plan, nil))
		require.Len(t, s.revisions("shop", "cart.1"), 2)
		require.Equal(t, http.StatusOK, s.apply(2, p.Plan, &p))
		require.Equal(t, "plum -> apple", text(s.revisions("shop", "cart.1")[0].Changes))
		require.Equal(t, "DELETE", s.revisions("shop", "cart.3")[0].Operation)
		require.Equal(t, http.StatusOK, s.apply(p.Undo.At, p.Undo.Plan, nil))
		require.Equal(t, "apple -> plum", text(s.revisions("shop", "cart.1")[0].Changes))
	})
}

// What a bucket has not kept is not called new, and is not deleted.
func TestUnknownIsNotNew(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			bucket(t, db, "b", 1, "color", "red", "color", "blue")
			bucket(t, db, "b", 5, "size", "1")
		})
		require.Nil(t, s.revisions("b", "color")[0].Before)
		require.Equal(t, http.StatusBadRequest, s.ask("POST", "revert", "", nil, "bucket", "b", "key", "color", "last", "2"))
		var p preview
		require.Equal(t, http.StatusOK, s.ask("GET", "back", "", &p, "bucket", "b", "at", "1"))
		require.Contains(t, p.Unknown, "color")
		require.Equal(t, "PUT", s.revisions("b", "color")[0].Operation)
	})
}

// An undo does not take the value before an expired marker for the previous state.
func TestUndoAfterAnExpiredMarker(t *testing.T) {
	s := newSite(t, func(db *kv.DB) {
		_, err := db.Import(t.Context(), strings.NewReader(
			`{"format":"revkv-export","version":1,"config":{"bucket":"b","history":5,"delete_marker_ttl":60000000000},"newest":3}
			{"revision":1,"key":"token","operation":"PUT","created":"2020-01-01","value":"revoked"}
			{"revision":3,"key":"token","operation":"PUT","created":"2020-01-05","value":"new"}
			{"records":2}`))
		require.NoError(t, err)
	})
	require.Equal(t, http.StatusBadRequest, s.ask("POST", "revert", "", nil, "bucket", "b", "key", "token", "last", "3"))
}

// The state of a time includes the revisions of that time that are lost. Without them, their keys would count as new.
func TestMomentOfLostRevisions(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) {
			_, err := db.Import(t.Context(), strings.NewReader(`{"format":"revkv-export","version":1,"config":{"bucket":"b"},"newest":3}
				{"revision":1,"key":"size","operation":"PUT","created":"2020-01-01","value":"small"}
				{"revision":3,"key":"color","operation":"PUT","created":"2020-01-05","value":"blue"}
				{"records":2}`))
			require.NoError(t, err)
		})
		var w written
		require.Equal(t, http.StatusOK, s.ask("GET", "moment", "", &w, "bucket", "b", "text", "2020-01-03"))
		var p preview
		require.Equal(t, http.StatusOK, s.ask("GET", "back", "", &p, "bucket", "b", "at", strconv.FormatUint(w.Revision, 10)))
		require.Equal(t, []string{"color"}, p.Unknown)
		require.Zero(t, p.Count)
	})
}

// The page shows the directory of a replica, and says why it cannot write to it.
func TestReplicaDirectory(t *testing.T) {
	origin := kv.New()
	bucket(t, origin, "b", 5, "color", "red", "color", "blue")
	s := newSite(t, func(db *kv.DB) {
		conn, err := natskv.Connect(origin)
		require.NoError(t, err)
		defer conn.Close()
		js, err := jetstream.New(conn)
		require.NoError(t, err)
		r, err := natskv.OpenReplica(t.Context(), db, js, "b")
		require.NoError(t, err)
		defer r.Close()
		require.NoError(t, r.Refresh(t.Context()))
	})
	require.Equal(t, "red -> blue", text(s.revisions("b", "color")[0].Changes))
	var f failure
	require.Equal(t, http.StatusForbidden, s.ask("POST", "revert", "", &f, "bucket", "b", "key", "color", "last", "2"))
	require.Contains(t, f.Error, "replica")
}

// A bucket that is created again has nothing of the one before.
func TestBucketIsCreatedAgain(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "b", 5, "color", "red", "color", "blue") })
		require.Len(t, s.revisions("b", "color"), 2)
		s.change(func(db *kv.DB) {
			require.NoError(t, db.DeleteBucket(t.Context(), "b"))
			bucket(t, db, "b", 5, "color", "green")
		})
		require.Equal(t, "none -> green", text(s.revisions("b", "color")[0].Changes))
	})
}

func TestFoldersAndBuckets(t *testing.T) {
	everywhere(t, func(t *testing.T, newSite siteFunc) {
		s := newSite(t, func(db *kv.DB) { bucket(t, db, "shop", 5, "cart.1", "apple", "cart.2", "pear", "user", "ann") })
		p := s.preview(0, "prefix", "cart.")
		require.Equal(t, 2, p.Count)
		require.Equal(t, http.StatusOK, s.apply(0, p.Plan, nil, "prefix", "cart."))
		require.Equal(t, "DELETE", s.revisions("shop", "cart.1")[0].Operation)
		require.Equal(t, "PUT", s.revisions("shop", "user")[0].Operation)

		require.Equal(t, http.StatusOK, s.ask("POST", "bucket", "", nil, "bucket", "new", "history", "10"))
		for name, history := range map[string]string{"new": "10", "a b": "1", "other": "65"} {
			require.Equal(t, http.StatusBadRequest, s.ask("POST", "bucket", "", nil, "bucket", name, "history", history), name)
		}
		var w written
		require.Equal(t, http.StatusOK, s.ask("GET", "moment", "", &w, "bucket", "shop", "text", "2"))
		require.EqualValues(t, 2, w.Revision)
		require.Equal(t, http.StatusOK, s.ask("GET", "moment", "", &w, "bucket", "shop", "text", "now"))
		require.Zero(t, w.Revision)
		for _, text := range []string{"yesterday", "soon", ""} {
			require.Equal(t, http.StatusBadRequest, s.ask("GET", "moment", "", nil, "bucket", "shop", "text", text), text)
		}
	})
}

// Browsers leave out port 80 in the name of the host.
func TestPort80(t *testing.T) {
	s := NewServer(nil, addressed{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 80}})
	require.Subset(t, s.hosts, []string{"127.0.0.1:80", "127.0.0.1", "localhost"})
	require.NotContains(t, NewServer(nil, addressed{&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 8080}}).hosts, "127.0.0.1")
}

type addressed struct{ address *net.TCPAddr }

func (a addressed) Accept() (net.Conn, error) { return nil, net.ErrClosed }
func (a addressed) Close() error              { return nil }
func (a addressed) Addr() net.Addr            { return a.address }
