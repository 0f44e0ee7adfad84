package natskv_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A leakFinder looks for a text in the files of a directory, also in those that have no name.
type leakFinder struct {
	root, text string

	mu    sync.Mutex
	found map[string]bool // by the beginning of the name
}

func (f *leakFinder) search() {
	f.mu.Lock()
	defer f.mu.Unlock()
	check := func(path, name string) {
		data, _ := os.ReadFile(path) // it may be gone
		for _, kind := range []string{"natskv-move", "natskv-restore", "revkv-cache", ".seg"} {
			if strings.Contains(name, kind) && bytes.Contains(data, []byte(f.text)) {
				f.found[kind] = true
				return
			}
		}
		if bytes.Contains(data, []byte(f.text)) {
			f.found[name] = true
		}
	}
	_ = filepath.WalkDir(f.root, func(path string, _ fs.DirEntry, _ error) error {
		check(path, path)
		return nil
	})
	descriptors, _ := filepath.Glob("/proc/self/fd/*") // the pattern is valid
	for _, path := range descriptors {
		if name, _ := os.Readlink(path); strings.HasPrefix(name, f.root) {
			check(path, name)
		}
	}
}

func TestMoveAndCacheShowNothingWithAKey(t *testing.T) {
	for _, c := range []struct {
		opts  []kv.OpenOption
		leaks map[string]bool
	}{
		{nil, map[string]bool{"natskv-move": true, "natskv-restore": true, "revkv-cache": true, ".seg": true}},
		{[]kv.OpenOption{kv.Encrypt([]byte("the first key, with its 32 bytes"))}, map[string]bool{}},
	} {
		root, err := filepath.EvalSymlinks(t.TempDir())
		require.NoError(t, err)
		t.Setenv("TMPDIR", root)
		finder := &leakFinder{root: root, text: rand.Text(), found: map[string]bool{}}
		open := func(name string) *kv.DB {
			db, err := kv.Open(filepath.Join(root, name), append(c.opts, kv.SyncNever())...)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			return db
		}
		source, err := open("source").CreateBucket(t.Context(), kv.Config{Bucket: "app"})
		require.NoError(t, err)
		for i := range 20 {
			noise := make([]byte, 50<<10) // so that the upload has several steps, and is not compressed
			rand.Read(noise)
			_, err := source.Put(t.Context(), fmt.Sprint("k", i), append(noise, finder.text...))
			require.NoError(t, err)
		}
		cluster, err := natskv.OpenCluster(t.Context(), jetStreamOf(t, open("server")), natskv.ClusterCache(filepath.Join(root, "cache"), c.opts...))
		require.NoError(t, err)
		require.NoError(t, natskv.Move(t.Context(), cluster, source, natskv.OnMoved(func(_, _ int64) { finder.search() })))
		_, err = cluster.Bucket(t.Context(), "app")
		require.NoError(t, err)
		require.NoError(t, cluster.Close())
		finder.search()
		require.Equal(t, c.leaks, finder.found)
	}
}

func jetStreamOf(t *testing.T, db *kv.DB) jetstream.JetStream {
	nc, err := natskv.Connect(db)
	require.NoError(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	require.NoError(t, err)
	return js
}

func TestCacheNeedsItsKeyAndReplacesPlaintext(t *testing.T) {
	server := kv.New()
	b, err := server.CreateBucket(t.Context(), kv.Config{Bucket: "app"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "hushhush")
	require.NoError(t, err)
	js, dir := jetStreamOf(t, server), t.TempDir()
	use := func(opts ...kv.OpenOption) error {
		db, err := natskv.OpenCluster(t.Context(), js, natskv.ClusterCache(dir, opts...))
		if err != nil {
			return err
		}
		_, err = db.Bucket(t.Context(), "app")
		require.NoError(t, err)
		return db.Close()
	}
	leaks := func() map[string]bool {
		finder := &leakFinder{root: dir, text: "hushhush", found: map[string]bool{}}
		finder.search()
		return finder.found
	}
	key := kv.Encrypt([]byte("the first key, with its 32 bytes"))
	require.NoError(t, use())
	require.NotEmpty(t, leaks())
	require.NoError(t, use(key))
	require.ErrorIs(t, use(), kv.ErrEncryptionKey)
	require.ErrorIs(t, use(kv.Encrypt([]byte("a second key, also with 32 bytes"))), kv.ErrEncryptionKey)
	require.ErrorIs(t, use(kv.Encrypt(nil)), kv.ErrInvalidOption)
	require.NoError(t, use(key))
	require.Empty(t, leaks())
}
