package natskv_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// BenchmarkSync writes to a disk from 16 goroutines, and each waits for its own writes. Writers on
// a single connection share syncs just like callers of New.
func BenchmarkSync(b *testing.B) {
	for name, open := range map[string]func(*kv.DB) jetstream.KeyValueManager{
		"New": natskv.New,
		"Connect": func(db *kv.DB) jetstream.KeyValueManager {
			_, js := connect(b, db)
			return js
		},
	} {
		b.Run(name, func(b *testing.B) {
			db, err := kv.Open(b.TempDir())
			require.NoError(b, err)
			defer db.Close()
			bucket, err := open(db).CreateKeyValue(b.Context(), jetstream.KeyValueConfig{Bucket: "B"})
			require.NoError(b, err)
			b.SetParallelism(16 / runtime.GOMAXPROCS(0))
			b.RunParallel(func(pb *testing.PB) {
				for pb.Next() {
					if _, err := bucket.Put(b.Context(), "k", make([]byte, 128)); err != nil {
						b.Error(err)
						return
					}
				}
			})
		})
	}
}

// BenchmarkConsumer writes, fetches and acknowledges rounds of 500 entries. With "overwritten", the
// next round replaces the entries in place of an acknowledgement.
func BenchmarkConsumer(b *testing.B) {
	const keys = 500
	for _, mode := range []string{"acknowledged", "overwritten"} {
		b.Run(mode, func(b *testing.B) {
			db := kv.New()
			bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "B"})
			require.NoError(b, err)
			_, js := connect(b, db)
			c, err := js.CreateConsumer(b.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D"})
			require.NoError(b, err)
			for b.Loop() {
				for key := range keys {
					_, err := bucket.Put(b.Context(), fmt.Sprint("k", key), nil)
					require.NoError(b, err)
				}
				batch, err := c.Fetch(keys)
				require.NoError(b, err)
				for m := range batch.Messages() {
					if mode == "acknowledged" {
						require.NoError(b, m.Ack())
					}
				}
				require.NoError(b, batch.Error())
			}
		})
	}
}
