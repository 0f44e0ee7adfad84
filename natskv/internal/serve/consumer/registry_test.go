package consumer_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// A consumer that waits for the disk, and a request that waits for that consumer, do not block the
// other consumers of the database.
func TestStalledConsumerBlocksNoOther(t *testing.T) {
	disk := crashfs.New()
	db := openDirectory(t, disk)
	defer db.Close()
	put(t, createBucket(t, db, kv.Config{}), "job")
	nc, js := connect(t, db)
	stalled := configure(t, js, jetstream.ConsumerConfig{})
	other, err := js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "other"})
	require.NoError(t, err)
	m, err := stalled.Next(jetstream.FetchMaxWait(time.Minute))
	require.NoError(t, err)

	reading, released := make(chan struct{}), make(chan struct{})
	markReading := sync.OnceFunc(func() { close(reading) })
	defer close(released)
	disk.Before(func(call crashfs.Call) {
		if call.Kind == crashfs.ReadAt {
			markReading()
			<-released
		}
	})
	require.NoError(t, m.Nak())
	_, err = stalled.Fetch(1, jetstream.FetchMaxWait(time.Minute)) // the redelivery reads the value
	require.NoError(t, err)
	<-reading
	require.NoError(t, nc.PublishRequest("$JS.API.CONSUMER.DELETE.KV_B.D", "unused", nil))

	_, js = connect(t, db)
	for range 50 {
		_, err := js.Consumer(t.Context(), "KV_B", other.CachedInfo().Name)
		require.NoError(t, err)
	}
}

// Clients create, update and delete the same consumers concurrently. After a restart exactly those
// exist that existed before it.
func TestConcurrentChangesAreSaved(t *testing.T) {
	disk := crashfs.New()
	db := openDirectory(t, disk)
	createBucket(t, db, kv.Config{})
	var clients sync.WaitGroup
	for client := range 4 {
		_, js := connect(t, db)
		clients.Go(func() {
			for i := range 100 {
				name := fmt.Sprint("c", i%3)
				if (i+client)%4 == 0 {
					_ = js.DeleteConsumer(t.Context(), "KV_B", name) // another client may have been faster
					continue
				}
				_, err := js.CreateOrUpdateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: name, Description: fmt.Sprint(client, i)})
				assert.NoError(t, err)
			}
		})
	}
	clients.Wait()
	descriptions := func(db *kv.DB) map[string]string {
		_, js := connect(t, db)
		stream, err := js.Stream(t.Context(), "KV_B")
		require.NoError(t, err)
		all := map[string]string{}
		for info := range stream.ListConsumers(t.Context()).Info() {
			all[info.Name] = info.Config.Description
		}
		return all
	}
	restarted := openDirectory(t, disk.Strict())
	require.Equal(t, descriptions(db), descriptions(restarted))
	require.NoError(t, restarted.Close())
	require.NoError(t, db.Close())
}

// A consumer may have as many replicas as its bucket reports.
func TestReplicas(t *testing.T) {
	db := kv.New()
	natskv.AcceptReplicas(db)
	_, js := connect(t, db)
	_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", Replicas: 3})
	require.NoError(t, err)
	require.Equal(t, 3, configure(t, js, jetstream.ConsumerConfig{Replicas: 3}).CachedInfo().Config.Replicas)
	_, err = js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Replicas: 4})
	require.ErrorContains(t, err, "num_replicas")
}
