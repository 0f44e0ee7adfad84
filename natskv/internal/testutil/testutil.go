// Package testutil holds the helpers that the tests of natskv and its internal packages share. It
// imports natskv, so only external test packages can use it.
package testutil

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Databases has a function for each kind of database.
var Databases = []struct {
	Name string
	Open func(testing.TB) *kv.DB
}{
	{"memory", func(testing.TB) *kv.DB { return kv.New() }},
	{"directory", func(t testing.TB) *kv.DB { return OpenDirectory(t, crashfs.New()) }},
}

// OpenDirectory opens a database on a simulated disk.
func OpenDirectory(t testing.TB, disk *crashfs.FS) *kv.DB {
	t.Helper()
	db, err := kv.Open("db", kv.FileSystem(disk))
	require.NoError(t, err)
	return db
}

// InBubbles runs f for an empty database of each kind, in a bubble with fake time. The bubble fails
// the test if a goroutine is left.
func InBubbles(t *testing.T, f func(t *testing.T, db *kv.DB)) {
	t.Helper()
	for _, d := range Databases {
		t.Run(d.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := d.Open(t)
				defer func() { require.NoError(t, db.Close()) }()
				f(t, db)
			})
		})
	}
}

// NewBucket creates a bucket. Its default name is B.
func NewBucket(t testing.TB, db *kv.DB, cfg jetstream.KeyValueConfig) jetstream.KeyValue {
	t.Helper()
	if cfg.Bucket == "" {
		cfg.Bucket = "B"
	}
	b, err := natskv.New(db).CreateKeyValue(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

// Play makes the writes of a script: "k" puts the value v for key k, "-k" deletes and "!k" purges
// it.
func Play(t testing.TB, b jetstream.KeyValue, script string) {
	t.Helper()
	for word := range strings.FieldsSeq(script) {
		var err error
		switch word[0] {
		case '-':
			err = b.Delete(t.Context(), word[1:])
		case '!':
			err = b.Purge(t.Context(), word[1:])
		default:
			_, err = b.PutString(t.Context(), word, "v")
		}
		require.NoError(t, err)
	}
}

// Draw returns an entry as key, revision, and D or P for a marker: "q10P".
func Draw(e jetstream.KeyValueEntry) string {
	if e == nil {
		return "nil"
	}
	mark := map[jetstream.KeyValueOp]string{jetstream.KeyValueDelete: "D", jetstream.KeyValuePurge: "P"}
	return fmt.Sprintf("%s%d%s", e.Key(), e.Revision(), mark[e.Operation()])
}

// Drain returns all events that a watcher has, and "closed" at the end if its channel is closed.
func Drain(w jetstream.KeyWatcher) string {
	var words []string
	for {
		select {
		case e, open := <-w.Updates():
			if !open {
				return strings.Join(append(words, "closed"), " ")
			}
			words = append(words, Draw(e))
		case <-time.After(time.Nanosecond):
			return strings.Join(words, " ")
		}
	}
}

// History returns the history of a key or pattern, or "" without one.
func History(t testing.TB, b jetstream.KeyValue, key string) string {
	t.Helper()
	entries, err := b.History(t.Context(), key)
	if err != nil {
		require.Equal(t, jetstream.ErrKeyNotFound, err)
	}
	var words []string
	for _, e := range entries {
		words = append(words, Draw(e))
	}
	return strings.Join(words, " ")
}

// Connect returns a connection to a database. It is closed after the test.
func Connect(t testing.TB, db *kv.DB, opts ...nats.Option) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc, err := natskv.Connect(db, opts...)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(time.Minute)) // the machine may be busy
	require.NoError(t, err)
	return nc, js
}

// ConfigOf returns the configuration that the status of a bucket reports.
func ConfigOf(t testing.TB, b jetstream.KeyValue) jetstream.KeyValueConfig {
	t.Helper()
	s, err := b.Status(t.Context())
	require.NoError(t, err)
	return s.Config()
}
