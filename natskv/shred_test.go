package natskv_test

import (
	"bytes"
	"testing"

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
