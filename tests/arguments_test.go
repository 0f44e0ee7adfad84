package tests_test

import (
	"expvar"
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
	"unsafe"
	"weak"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/reuse"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvexpvar"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/store/memstore"
	"github.com/revkv/kv/textkey"
)

// The module natstest runs the same rows on a cluster.
func TestArgumentsArePrivate(t *testing.T) {
	t.Parallel()
	t.Run("memory", func(t *testing.T) { reuse.Run(t, memoryPlace, slices.Concat(reuse.Rows, rowsWithoutPlace)) })
	t.Run("directory", func(t *testing.T) { reuse.Run(t, directoryPlace(), reuse.Rows) })
	t.Run("on demand", func(t *testing.T) {
		testsize.SkipIfQuick(t)
		reuse.Run(t, directoryPlace(kv.LoadOnDemand()), reuse.Rows)
	})
}

func TestEachMethodHasARowOfArguments(t *testing.T) {
	var methods []string
	for _, handle := range []reflect.Type{reflect.TypeFor[*kv.DB](), reflect.TypeFor[*kv.Bucket](), reflect.TypeFor[*kv.Tx]()} {
		for method := range handle.Methods() {
			methods = append(methods, handle.Elem().Name()+"."+method.Name)
		}
	}
	listed := slices.Clone(reuse.WithoutRow)
	for _, row := range reuse.Rows {
		listed = append(listed, row.Name)
	}
	assert.Subset(t, listed, methods, "add the method to internal/testkit/reuse/rows.go")
	assert.Subset(t, methods, reuse.WithoutRow)
}

func memoryPlace(*testing.T) func() *kv.DB {
	db := kv.New()
	return func() *kv.DB { return db }
}

func directoryPlace(opts ...kv.OpenOption) reuse.Place {
	return func(t *testing.T) func() *kv.DB {
		opts := append([]kv.OpenOption{kv.FileSystem(crashfs.New()), kv.SegmentSize(1 << 12)}, opts...)
		db := kv.New()
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return func() *kv.DB {
			require.NoError(t, db.Close())
			opened, err := kv.Open("db", opts...)
			require.NoError(t, err)
			db = opened
			return db
		}
	}
}

// withoutNotifications lets a Live reader run in a bubble.
var withoutNotifications = kv.FileSystem(struct{ vfs.OS }{})

// publishedVars makes names unique, because package expvar cannot forget one.
var publishedVars atomic.Int32

var rowsWithoutPlace = []reuse.Row{
	{Name: "Open and OpenReadOnly", Call: func(e *reuse.Env) {
		dir := e.T.TempDir()
		writer := closing(e.T)(kv.Open(e.Str(dir), kv.SyncNever()))
		live := closing(e.T)(kv.OpenReadOnly(e.Str(dir), kv.Live(), withoutNotifications))
		e.Reuse()
		apitest.Put(e.T, apitest.NewBucket(e.T, writer, kv.Config{}), "a")
		e.Returned(live.Bucket(e.Ctx, e.Str("B")))
		e.Log(live.Bucket(e.Ctx, "B"))
		e.Log(live.Ping(e.Ctx), writer.Ping(e.Ctx))
	}},
	{Name: "kvbackup.Start and Open", Call: func(e *reuse.Env) {
		db := closing(e.T)(kv.Open("db", kv.FileSystem(crashfs.New())))
		apitest.Put(e.T, apitest.NewBucket(e.T, db, kv.Config{}), "a")
		repo := e.T.TempDir()
		backup, err := kvbackup.Start(db, e.Str(repo), kvbackup.Options{Keep: time.Hour})
		require.NoError(e.T, err)
		e.Reuse()
		e.Log(strings.Contains(backup.String(), filepath.Base(filepath.Dir(repo))), backup.Close())
		saved, _, err := kvbackup.Open(e.Ctx, e.Str(repo), time.Time{})
		e.Reuse()
		e.Log(closing(e.T)(saved, err).BucketNames(e.Ctx))
	}},
	{Name: "memstore", Call: func(e *reuse.Env) {
		backend := memstore.New()
		useBackend(e, backend)
		e.Log(backend.Buckets())
	}},
	{Name: "filestore", Call: func(e *reuse.Env) {
		opts := filestore.Options{FS: crashfs.New()}
		backend, err := filestore.Open(e.Str("db"), opts)
		require.NoError(e.T, err)
		useBackend(e, backend)
		require.NoError(e.T, backend.Close())
		backend, err = filestore.Open("db", opts)
		require.NoError(e.T, err)
		defer backend.Close()
		log, err := backend.Open("name")
		require.NoError(e.T, err)
		reuse.Ranged(e, log.Records())
		require.NoError(e.T, log.Close())
	}},
	{Name: "crashfs", Call: func(e *reuse.Env) {
		fsys := crashfs.New()
		e.Returned(fsys.MakeDir(e.Str("dir")), fsys.WriteFile(e.Str("dir/file"), e.Bytes("data")))
		e.Log(fsys.ReadFile("dir/file"))
	}},
	{Name: "kvexpvar.Publish", Call: func(e *reuse.Env) {
		name := fmt.Sprint("arguments", publishedVars.Add(1))
		kvexpvar.Publish(e.Str(name), kv.New())
		e.Reuse()
		e.Log(expvar.Get(name) != nil)
	}},
	{Name: "textkey", Call: func(e *reuse.Env) {
		e.Returned(textkey.Encode(e.Str("a")), textkey.Join(e.Str("a")), textkey.Prefix(e.Str("a")), textkey.Pattern(e.Str(">")))
		e.Returned(textkey.Decode(e.Str("a")))
		e.Returned(textkey.Split(e.Str("a.b")))
	}},
}

// closing returns a function that takes the results of opening a database, and closes it after t.
func closing(t *testing.T) func(*kv.DB, error) *kv.DB {
	return func(db *kv.DB, err error) *kv.DB {
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}
}

// useBackend writes the bucket "name" of a store.
func useBackend(e *reuse.Env, backend store.Backend) {
	log, err := backend.Create(e.Str("name"), e.Bytes("first"))
	require.NoError(e.T, err)
	e.Reuse()
	e.Returned(backend.Configure(e.Str("name"), e.Bytes("second")))
	e.Returned(log.Append([]store.Record{{Revision: 1, Operation: store.Put, Key: e.Str("a"), Value: e.Bytes("1")}}, nil))
	attacher := log.(store.Attacher)
	e.Returned(attacher.Attach(e.Str("name"), e.Bytes("data")))
	e.Log(attacher.Attachment("name"))
	require.NoError(e.T, log.Close())
}

func TestShortKeyDoesNotKeepItsSourceAlive(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), apitest.NewBucket(t, db, kv.Config{})
		for name, write := range map[string]func(key string) error{
			"put": func(key string) error { return errOf(b.Put(ctx, key, nil)) },
			"transact": func(key string) error {
				return errOf(b.Transact(ctx, func(tx *kv.Tx) error { return tx.Put(key, nil) }))
			},
			"edit": func(key string) error {
				return errOf(b.Edit(ctx, key, func(kv.Entry) ([]byte, error) { return nil, nil }))
			},
			"load": func(key string) error {
				return errOf(b.Load(ctx, func(yield func(string, []byte) bool) { yield(key, nil) }))
			},
		} {
			body := name + strings.Repeat(" ", 1<<16)
			source := weak.Make(unsafe.StringData(body))
			require.NoError(t, write(body[:len(name)]))
			runtime.GC()
			assert.Nil(t, source.Value(), name)
		}
	})
}
