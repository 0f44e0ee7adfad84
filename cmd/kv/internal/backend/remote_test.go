package backend

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// served returns a bucket, and the same one on a server. It has a key that only other clients accept, with headers, a
// deadline and a marker.
func served(t *testing.T) (*kv.Bucket, *Remote) {
	t.Helper()
	ctx, db := t.Context(), kv.New()
	t.Cleanup(func() { _ = db.Close() })
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", History: 5, MaxValueSize: 200, LimitMarkerTTL: time.Minute})
	require.NoError(t, err)
	_, err = b.PutString(ctx, "user:1", "ann", kv.AnyKey(), kv.KeyTTL(time.Hour), kv.Headers(map[string][]string{"By": {"ann"}}))
	require.NoError(t, err)
	_, err = b.Delete(ctx, "user:1", kv.Headers(map[string][]string{"By": {"bob"}}))
	require.NoError(t, err)
	conn, err := natskv.Connect(db)
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	server, err := newServer(conn, "", true)
	require.NoError(t, err)
	remote, err := server.Bucket(ctx, "b")
	require.NoError(t, err)
	t.Cleanup(func() { _ = remote.(*Remote).server.Close() })
	return b, remote.(*Remote)
}

func TestServerHasHeadersAndDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, remote := served(t)
		var want, got bytes.Buffer
		require.NoError(t, b.Export(ctx, &want))
		copied, err := remote.server.Engine(ctx, "b")
		require.NoError(t, err)
		require.NoError(t, copied.Export(ctx, &got))
		require.Equal(t, want.String(), got.String())

		history, err := remote.History(ctx, "user:1")
		require.NoError(t, err)
		require.Len(t, history, 2)
		require.Equal(t, kv.Delete, history[1].Operation)
		require.Equal(t, map[string][]string{"By": {"bob"}}, history[1].Headers)

		var watched []kv.Entry
		for e, err := range remote.Watch(ctx, Watch{Pattern: "user:1", From: 1}) {
			require.NoError(t, err)
			watched = append(watched, e)
		}
		require.Len(t, watched, 2)
		require.Equal(t, map[string][]string{"By": {"ann"}}, watched[0].Headers)

		changes, err := copied.ChangesSince(ctx, ">", 1)
		require.NoError(t, err)
		_, err = remote.RevertChanges(ctx, changes, &Stamp{})
		require.NoError(t, err)
		e, err := b.Get(ctx, "user:1")
		require.NoError(t, err)
		require.Equal(t, history[0].Headers, e.Headers)
		require.WithinDuration(t, time.Now().Add(time.Hour), e.Expires, time.Second)
	})
}

// An error names its cause, also for a key that the client would not accept.
func TestErrorsOfForeignKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, remote := served(t)
		_, err := remote.Write(t.Context(), Write{Method: Put, Key: "user:1", Value: make([]byte, 300), AnyKey: true})
		require.ErrorContains(t, err, "exceeds maximum")
		_, err = remote.Write(t.Context(), Write{Method: Update, Key: "user:1", Revision: 1, AnyKey: true})
		require.Equal(t, &kv.RevisionError{Op: "update", Bucket: "b", Key: "user:1", Wanted: 1, Newest: 2, Err: kv.ErrRevisionMismatch}, err)
		_, err = remote.History(t.Context(), "*")
		require.ErrorIs(t, err, kv.ErrInvalidKey)
	})
}

// Create writes a key that the client would not accept, if it is new or has a marker.
func TestCreateOfForeignKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, remote := served(t)
		for _, key := range []string{"user:1", "user:2"} {
			w := Write{Method: Create, Key: key, Value: []byte("eve"), AnyKey: true}
			_, err := remote.Write(t.Context(), w)
			require.NoError(t, err)
			_, err = remote.Write(t.Context(), w)
			require.ErrorIs(t, err, kv.ErrKeyExists)
		}
	})
}

// A copy that cannot become current says so.
func TestCopyDoesNotWaitForEver(t *testing.T) {
	for name, end := range map[string]func(*Server) error{
		"the connection": func(s *Server) error { s.conn.Close(); return nil },
		"the bucket":     func(s *Server) error { return s.DeleteBucket(context.Background(), "b") },
	} {
		synctest.Test(t, func(t *testing.T) {
			_, remote := served(t)
			_, err := remote.server.Engine(t.Context(), "b")
			require.NoError(t, err)
			require.NoError(t, end(remote.server))
			_, err = remote.server.Engine(t.Context(), "b")
			require.Error(t, err, name)
		})
	}
}

func TestRevertOfAnExpiredValueDeletesNoNewKey(t *testing.T) {
	b, remote := served(t)
	_, err := b.PutString(t.Context(), "lease", "written since the plan")
	require.NoError(t, err)
	expired := kv.Entry{Key: "lease", Operation: kv.Put, Expires: time.Now().Add(-time.Hour)}
	done, err := remote.RevertChanges(t.Context(), []kv.Change{{Before: expired, Now: kv.Entry{Key: "lease"}, Deadline: expired.Expires}}, &Stamp{})
	require.NoError(t, err)
	require.Zero(t, done)
	_, err = b.Get(t.Context(), "lease")
	require.NoError(t, err)
}
