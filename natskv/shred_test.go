package natskv_test

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func TestASavedConsumerKeepsNoShreddedKey(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	open := func() (*kv.DB, *kv.Bucket) {
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 2})
		require.NoError(t, err)
		return db, b
	}
	consumer := func(db *kv.DB) jetstream.Consumer {
		nc, err := natskv.Connect(db)
		require.NoError(t, err)
		t.Cleanup(nc.Close)
		js, err := jetstream.New(nc)
		require.NoError(t, err)
		c, err := js.CreateOrUpdateConsumer(ctx, "KV_B", jetstream.ConsumerConfig{Durable: "worker"})
		require.NoError(t, err)
		return c
	}
	db, b := open()
	c := consumer(db)
	for _, key := range []string{"annika", "bob"} {
		_, err := b.PutString(ctx, key, "v")
		require.NoError(t, err)
		_, err = c.Next()
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())

	db, b = open()
	defer db.Close()
	require.NoError(t, b.Shred(ctx, "annika"))
	saved, err := b.Attachment(ctx, "natskv-consumers")
	require.NoError(t, err)
	assert.Contains(t, string(saved), "unacked")
	assert.NotContains(t, string(saved), "annika")

	// An earlier release has saved the keys. They go when the consumers are restored.
	named := bytes.Replace(saved, []byte(`{"revision":2`), []byte(`{"key":"bob","revision":2`), 1)
	require.NotEqual(t, saved, named)
	require.NoError(t, b.Attach(ctx, "natskv-consumers", named))
	nc, err := natskv.Connect(db)
	require.NoError(t, err)
	defer nc.Close()
	saved, err = b.Attachment(ctx, "natskv-consumers")
	require.NoError(t, err)
	assert.NotContains(t, string(saved), "bob")

	info, err := consumer(db).Info(ctx)
	require.NoError(t, err)
	assert.Equal(t, 1, info.NumAckPending)
}

// The shred has more keys than a watcher may lag, and it is complete before the client reads.
func TestAWatcherGetsEachPurgeOfALargeShred(t *testing.T) {
	const keys = 20_000
	managers := map[string]func(*testing.T, *kv.DB) jetstream.KeyValueManager{
		"adapter": func(_ *testing.T, db *kv.DB) jetstream.KeyValueManager { return natskv.New(db) },
		"connection": func(t *testing.T, db *kv.DB) jetstream.KeyValueManager {
			nc, err := natskv.Connect(db)
			require.NoError(t, err)
			t.Cleanup(nc.Close)
			js, err := jetstream.New(nc)
			require.NoError(t, err)
			return js
		},
	}
	for name, manager := range managers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, db := t.Context(), kv.New()
				t.Cleanup(func() { assert.NoError(t, db.Close()) })
				b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B"})
				require.NoError(t, err)
				for i := range keys {
					_, err = b.Put(ctx, fmt.Sprint("ann.", i), nil)
					require.NoError(t, err)
				}
				client, err := manager(t, db).KeyValue(ctx, "B")
				require.NoError(t, err)
				w, err := client.WatchAll(ctx, jetstream.UpdatesOnly())
				require.NoError(t, err)
				defer w.Stop()
				synctest.Wait()

				require.NoError(t, b.Shred(ctx, "ann.>"))
				synctest.Wait()
				for i := range keys {
					select {
					case e := <-w.Updates():
						require.Equal(t, jetstream.KeyValuePurge, e.Operation())
					case <-time.After(time.Minute):
						t.Fatalf("only %d purges have arrived", i)
					}
				}
			})
		})
	}
}
