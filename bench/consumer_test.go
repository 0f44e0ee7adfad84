package bench

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// BenchmarkConsumer fetches the entries of a bucket in memory with a durable pull consumer, and
// acknowledges each. An operation is one entry; its write is not timed.
func BenchmarkConsumer(b *testing.B) {
	data := newDataset(500)
	each(b, []string{"connect", "nats-server"}, func(b *testing.B, engine string) {
		t := open(b, engine, options{}, data)
		config := jetstream.ConsumerConfig{Durable: "D"}
		c, err := t.engine.(*natsEngine).js.CreateConsumer(b.Context(), "KV_"+bucketName, config)
		require.NoError(b, err)
		for b.Loop() {
			batch, err := c.Fetch(len(data.keys))
			require.NoError(b, err)
			received := 0
			for m := range batch.Messages() {
				received++
				if received < len(data.keys) {
					err = m.Ack()
				} else {
					err = m.DoubleAck(b.Context()) // waits until the earlier ones have been handled
				}
				if err != nil {
					b.Fatal(err)
				}
			}
			b.StopTimer()
			require.Equal(b, len(data.keys), received)
			require.NoError(b, t.fill())
			b.StartTimer()
		}
		b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*len(data.keys)), "ns/op")
	})
}
