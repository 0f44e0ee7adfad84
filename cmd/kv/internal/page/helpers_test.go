package page

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store"
)

// A site is a server with its page.
type site struct {
	t *testing.T
	*Server
	change func(func(*kv.DB)) // writes to the buckets as another program does
	stop   func()
}

// newSite serves a directory, which fill has written before.
func newSite(t *testing.T, fill func(*kv.DB)) *site {
	t.Helper()
	dir := t.TempDir()
	s := &site{t: t}
	s.change = func(f func(*kv.DB)) {
		t.Helper()
		db, err := kv.Open(dir, kv.SyncNever(), kv.LockTimeout(time.Minute))
		require.NoError(t, err)
		f(db)
		require.NoError(t, db.Close())
	}
	s.change(fill)
	db, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	s.serve(&Source{Backend: backend.Directory(db), Name: dir, IsDirectory: true}, "127.0.0.1:0")
	return s
}

// newRemoteSite is newSite for the buckets of a server.
func newRemoteSite(t *testing.T, fill func(*kv.DB)) *site {
	t.Helper()
	return newSiteOfDB(t, kv.New(), fill)
}

// newStoredRemoteSite is newRemoteSite for a database in a directory, of which a test can make backups.
func newStoredRemoteSite(t *testing.T, fill func(*kv.DB)) *site {
	t.Helper()
	db, err := kv.Open(t.TempDir(), kv.SyncNever())
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	return newSiteOfDB(t, db, fill)
}

func newSiteOfDB(t *testing.T, db *kv.DB, fill func(*kv.DB)) *site {
	t.Helper()
	fill(db)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	server := natskv.NewServer(db)
	server.AllowAnyone()
	go server.Serve(l)
	t.Cleanup(server.Close)
	s := newSiteOfServer(t, l.Addr().String())
	s.change = func(f func(*kv.DB)) { f(db) }
	return s
}

// newSiteOfServer serves the buckets of the server at an address.
func newSiteOfServer(t *testing.T, address string) *site {
	t.Helper()
	p, err := backend.Connect(backend.ConnectOptions{URL: address, Follow: true, Timeout: time.Minute})
	require.NoError(t, err)
	t.Cleanup(func() { _ = p.Close() })
	s := &site{t: t}
	s.serve(&Source{Backend: p, Name: address}, "127.0.0.1:0")
	return s
}

// everywhere runs a test with both kinds of sources.
func everywhere(t *testing.T, test func(t *testing.T, newSite siteFunc)) {
	t.Run("directory", func(t *testing.T) { test(t, newSite) })
	t.Run("server", func(t *testing.T) { test(t, newRemoteSite) })
}

// serve serves a source until the test ends or stop is called.
func (s *site) serve(source *Source, address string) {
	s.t.Helper()
	var l net.Listener
	require.Eventually(s.t, func() (free bool) { // after a stop, another connection of the machine can have the port
		var err error
		l, err = net.Listen("tcp", address)
		return err == nil
	}, time.Minute, time.Millisecond)
	if s.Server == nil {
		s.Server = NewServer(source, l)
		s.Add = "kv add Bucket1 --dir here"
		s.Restart = "kv ui --from <backup> --dir here"
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ctx, l) }()
	s.stop = func() {
		cancel()
		require.NoError(s.t, <-ended)
		ended <- nil // for a second call
	}
	s.t.Cleanup(func() { s.stop() })
}

// bucket creates a bucket and puts pairs of keys and values.
func bucket(t *testing.T, db *kv.DB, name string, history uint8, pairs ...string) *kv.Bucket {
	t.Helper()
	b, err := db.CreateOrUpdateBucket(t.Context(), kv.Config{Bucket: name, History: history})
	require.NoError(t, err)
	for i := 0; i < len(pairs); i += 2 {
		_, err := b.PutString(t.Context(), pairs[i], pairs[i+1])
		require.NoError(t, err)
	}
	return b
}

// replica creates a replica in which the key a.1 has two revisions, and a.2 has one.
func replica(t *testing.T, db *kv.DB, name string, synced time.Time) {
	t.Helper()
	r, err := db.NewReplica(t.Context(), kv.Config{Bucket: name, History: 5}, nil)
	require.NoError(t, err)
	var part kv.ReplicaPart
	for i, key := range []string{"a.1", "a.1", "a.2"} {
		part.Records = append(part.Records, store.Replayed{
			Revision: uint64(i + 1), Operation: store.Put, Key: key, Value: []byte{'x' + byte(i)}, Created: synced.UnixNano(),
		})
	}
	require.NoError(t, r.Apply(&part))
	require.NoError(t, r.Publish())
	require.NoError(t, r.SetLastSynced(t.Context(), synced))
	require.NoError(t, r.Close())
}

// ask sends a request with names and values as parameters, and decodes the answer.
func (s *site) ask(method, path, body string, answer any, parameters ...string) int {
	s.t.Helper()
	q := url.Values{}
	for i := 0; i < len(parameters); i += 2 {
		q.Add(parameters[i], parameters[i+1])
	}
	r, err := http.NewRequestWithContext(s.t.Context(), method, s.URL()+path+"?"+q.Encode(), strings.NewReader(body))
	require.NoError(s.t, err)
	response, err := http.DefaultClient.Do(r)
	require.NoError(s.t, err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	require.NoError(s.t, err)
	if answer != nil {
		require.NoError(s.t, json.Unmarshal(data, answer), "%s", data)
	}
	return response.StatusCode
}

// history returns the revisions of a key, newest first.
func (s *site) revisions(bucket, key string) (list []revision) {
	s.t.Helper()
	require.Equal(s.t, http.StatusOK, s.ask("GET", "key", "", &list, "bucket", bucket, "key", key))
	return list
}

// get returns a key at a revision.
func (s *site) get(ctx context.Context, bucket, key string, revision uint64) (kv.Entry, error) {
	b, err := s.source.Engine(ctx, bucket)
	if err != nil {
		return kv.Entry{}, err
	}
	return b.GetRevision(ctx, key, revision)
}

// text returns a difference as "path: from -> to".
func text(list []difference) string {
	var all []string
	for _, d := range list {
		part := func(p *string) string {
			if p == nil {
				return "none"
			}
			return *p
		}
		all = append(all, strings.TrimPrefix(d.Path+": ", ": ")+part(d.From)+" -> "+part(d.To))
	}
	return strings.Join(all, ", ")
}

// A siteFunc is newSite or newRemoteSite.
type siteFunc func(*testing.T, func(*kv.DB)) *site
