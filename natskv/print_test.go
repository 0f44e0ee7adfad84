package natskv_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
	natstyped "github.com/revkv/kv/natskv/typed"
	"github.com/revkv/kv/typed"
)

// opened returns a handle that a test cannot do without.
func opened[T any](handle T, err error) T {
	if err != nil {
		panic(err)
	}
	return handle
}

// logged returns what both handlers of slog write for a value.
func logged(value any) string {
	var out bytes.Buffer
	var record slog.Record
	record.Add("handle", value)
	_ = slog.NewTextHandler(&out, nil).Handle(context.Background(), record)
	_ = slog.NewJSONHandler(&out, nil).Handle(context.Background(), record)
	return out.String()
}

func assertPrints(t *testing.T, want string, handle any) {
	t.Helper()
	for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
		assert.Equal(t, want, fmt.Sprintf(verb, handle), "%s of %T", verb, handle)
	}
	assert.Equal(t, logged(want), logged(handle), "%T", handle)
}

// This module can import every package with handles. The race detector finds reads of shared state.
func TestHandlesPrintWhileInUse(t *testing.T) {
	ctx, dir, repo := t.Context(), t.TempDir(), t.TempDir()
	db := opened(kv.Open(dir, kv.SyncNever()))
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	b := opened(db.CreateBucket(ctx, kv.Config{Bucket: "b"}))
	live := opened(kv.OpenReadOnly(dir, kv.Live()))
	defer live.Close()
	backup := opened(kvbackup.Start(db, repo, kvbackup.Options{Keep: time.Hour, Every: time.Millisecond}))
	defer backup.Close()
	texts := typed.New[string](b)
	cache := texts.Map("k")
	view := b.Copy(">", nil, nil)

	server := natskv.NewServer(db)
	defer server.Close()
	require.NoError(t, server.RequireAuth(natskv.Credentials{Token: "secret"}))
	manager := natskv.New(db)
	adapted := opened(manager.KeyValue(ctx, "b"))
	js := opened(jetstream.New(natskvtest.Connect(t, db)))
	replica := opened(natskv.OpenReplica(ctx, kv.New(), js, "b"))
	defer replica.Close()
	held := opened(lease.Acquire(ctx, adapted, "leader", lease.Options{}))
	defer held.Release(ctx)
	var fence lease.Fence

	table := map[string][]any{
		"<nil>":                       {(*kv.DB)(nil), (*kv.Bucket)(nil), (*typed.Bucket[int])(nil), (*lease.Lease)(nil)},
		"kv.DB(memory)":               {kv.New(), new(kv.DB)},
		"kv.DB(cluster)":              {natskvtest.Cluster(t)},
		fmt.Sprintf("kv.DB(%q)", dir): {db, live},
		`kv.Bucket("b")`:              {b, texts},
		`kv.Watcher("b")`:             {opened(b.Watch(ctx, ">")), opened(texts.Watch(ctx, ">"))},
		`kv.Copy("b")`:                {view},
		`kv.Replica("r")`:             {opened(kv.New().NewReplica(ctx, kv.Config{Bucket: "r"}, []byte("origin")))},
		`typed.Map("b")`:              {cache},

		fmt.Sprintf("kvbackup.Backup(%q)", repo): {backup},

		"natskv.Server":             {server},
		`natskv.Replica("b")`:       {replica, replica.Origin()},
		`typed.Bucket("b")`:         {natstyped.New[string](adapted)},
		`typed.Watcher("b")`:        {opened(natstyped.New[string](adapted).Watch(ctx, ">"))},
		`lease.Lease("leader")`:     {held},
		"lease.Fence":               {&fence},
		"faults.Recorder":           {new(faults.Recorder)},
		"natskvtest.Link":           {natskvtest.NewLink(t, db)},
		"jetstream.JetStream":       {faults.JetStream(js)},
		"jetstream.KeyValueManager": {manager},
		`jetstream.KeyValue("b")`:   {adapted},
		"jetstream.KeyValue":        {faults.Wrap(adapted)},
		"jetstream.KeyLister":       {opened(adapted.ListKeys(ctx)), opened(replica.ListKeys(ctx))},
		"jetstream.KeyWatcher": {
			opened(adapted.WatchAll(ctx)), opened(replica.WatchAll(ctx)), opened(faults.Wrap(adapted).WatchAll(ctx)),
		},
	}

	const rounds = 20
	var users sync.WaitGroup
	defer users.Wait()
	users.Go(func() {
		for range rounds {
			revision, err := texts.Edit(ctx, "k", func(typed.Entry[string]) (string, error) { return "secret", nil })
			assert.NoError(t, err)
			fence.Accept(revision)
			assert.NoError(t, view.Update(ctx))
			_, _, err = cache.Get(ctx, "k")
			assert.NoError(t, err)
		}
	})
	for range rounds {
		for want, handles := range table {
			for _, handle := range handles {
				assertPrints(t, want, handle)
			}
		}
	}
	_, err := texts.Transact(ctx, func(tx *typed.Tx[string]) error {
		users.Go(func() {
			assertPrints(t, `kv.Tx("b")`, tx)
			assertPrints(t, `kv.Tx("b")`, tx.Tx)
		})
		return tx.Put("other", "secret")
	})
	require.NoError(t, err)
}

func TestStructsWithNilHandlesPrint(t *testing.T) {
	for _, embedding := range []any{
		struct{ *kv.DB }{}, struct{ *kv.Bucket }{}, struct{ *kv.Tx }{}, struct{ *kv.Watcher }{},
		struct{ *kv.Copy }{}, struct{ *kv.Replica }{}, &struct{ *kv.Bucket }{},
		struct{ *typed.Map[int] }{}, new(typed.Bucket[int]),
		struct{ *kvbackup.Backup }{}, struct{ *natskv.Replica }{}, struct{ *lease.Lease }{},
		struct{ *natstyped.Bucket[int] }{}, struct{ *natstyped.Watcher[int] }{},
	} {
		assertPrints(t, "<nil>", embedding)
	}
}

func TestTypedHandlesYieldToAnotherEmbeddedStringer(t *testing.T) {
	type beside[T any] struct {
		*typed.Bucket[T]
		*typed.Tx[T]
		*typed.Watcher[T]
		*kv.DB
	}
	for _, verb := range []string{"%v", "%#v"} {
		assert.Equal(t, "kv.DB(memory)", fmt.Sprintf(verb, beside[int]{DB: kv.New()}))
	}
}
