package server_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Several connections send the same messages at the same time. Each message is written once.
func TestMessageIDsOfConcurrentClients(t *testing.T) {
	const clients, messages = 4, 100
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	var written atomic.Int64
	var running sync.WaitGroup
	server := natskv.NewServer(db) // has the same IDs as the one of Connect
	defer server.Close()
	for i := range clients {
		var opts []nats.Option
		if i%2 == 1 {
			opts = append(opts, nats.InProcessServer(server))
		}
		_, js := connect(t, db, opts...)
		running.Go(func() {
			var acks []jetstream.PubAckFuture
			for i := range messages {
				ack, err := js.PublishMsgAsync(&nats.Msg{Subject: fmt.Sprint("$KV.B.k", i)}, jetstream.WithMsgID(fmt.Sprint(i)))
				if !assert.NoError(t, err) {
					return
				}
				acks = append(acks, ack)
			}
			for _, ack := range acks {
				select {
				case got := <-ack.Ok():
					if !got.Duplicate {
						written.Add(1)
					}
				case err := <-ack.Err():
					assert.NoError(t, err)
				}
			}
		})
	}
	running.Wait()
	require.EqualValues(t, messages, written.Load())
	status, err := b.Status(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, messages, status.Newest)
}

// BenchmarkMessageIDs publishes without waiting. Messages with an ID share syncs like others.
func BenchmarkMessageIDs(b *testing.B) {
	for _, ids := range []bool{false, true} {
		b.Run(fmt.Sprint("ids=", ids), func(b *testing.B) {
			db, err := kv.Open(b.TempDir())
			require.NoError(b, err)
			defer db.Close()
			_, err = db.CreateBucket(b.Context(), kv.Config{Bucket: "B"})
			require.NoError(b, err)
			nc, err := natskv.Connect(db)
			require.NoError(b, err)
			defer nc.Close()
			js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(4000))
			require.NoError(b, err)
			for i := 0; b.Loop(); i++ {
				var opts []jetstream.PublishOpt
				if ids {
					opts = append(opts, jetstream.WithMsgID(fmt.Sprint(i)))
				}
				_, err := js.PublishMsgAsync(&nats.Msg{Subject: fmt.Sprint("$KV.B.k", i%1000)}, opts...)
				require.NoError(b, err)
			}
			<-js.PublishAsyncComplete()
		})
	}
}
