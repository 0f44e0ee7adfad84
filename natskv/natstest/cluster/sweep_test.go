package cluster

import (
	"crypto/rand"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

var expiringMarkers = flag.Int("markers", 10_000, "how many markers expire in BenchmarkExpiringMarkers")

// BenchmarkExpiringMarkers reports how long the calls of another database take on three server
// processes, from the first deadline until the stream has lost all deleted keys. With a history,
// they should take at most twice as long as without.
func BenchmarkExpiringMarkers(b *testing.B) {
	c := startNetwork(b, 3)
	for _, history := range []uint8{1, 3} {
		b.Run(fmt.Sprint("history=", history), func(b *testing.B) {
			for b.Loop() {
				c.measureExpiringMarkers(b, kv.Config{Bucket: rand.Text()[:8], History: history, DeleteMarkerTTL: 5 * time.Second})
			}
		})
	}
}

func (c *network) measureExpiringMarkers(b *testing.B, cfg kv.Config) {
	const (
		lastingKeys = 2000
		minDuration = 5 * time.Second // a server expires the markers of History 1 in a few bursts
	)
	ctx := b.Context()
	defer deleteBucket(b, c.js, cfg.Bucket)
	writer := ensureBucket(b, open(b, connect(b, c.URL(0))), cfg)
	worker := ensureBucket(b, open(b, connect(b, c.URL(1)), natskv.FreshReads()), cfg)
	apply := func(prefix string, n int, op func(key string) kv.Op) {
		var ops []kv.Op
		for i := range n {
			ops = append(ops, op(fmt.Sprint(prefix, i)))
		}
		for batch := range slices.Chunk(ops, 500) {
			require.NoError(b, errorOf(writer.Apply(ctx, batch...)))
		}
	}
	put := func(key string) kv.Op { return kv.PutOp(key, []byte("value")) }
	apply("setting.", lastingKeys, put)
	apply("done.", *expiringMarkers, put)
	firstDeadline := time.Now().Add(cfg.DeleteMarkerTTL)
	apply("done.", *expiringMarkers, func(key string) kv.Op { return kv.DeleteOp(key) })
	time.Sleep(time.Until(firstDeadline))

	calls := map[string]func() error{
		"get": func() error { return errorOf(worker.Get(ctx, "setting.0")) },
		"put": func() error { return errorOf(worker.Put(ctx, "setting.1", nil)) },
		"tx": func() error {
			return errorOf(worker.Transact(ctx, func(tx *kv.Tx) error {
				for key := range tx.Keys("waiting.*") {
					return tx.Delete(key)
				}
				return tx.Put("setting.2", nil)
			}))
		},
	}
	took := map[string][]time.Duration{}
	for time.Since(firstDeadline) < minDuration || c.info(b, cfg.Bucket).State.NumSubjects > lastingKeys {
		for name, call := range calls {
			began := time.Now()
			require.NoError(b, call())
			took[name] = append(took[name], time.Since(began))
			time.Sleep(10 * time.Millisecond)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(time.Since(firstDeadline).Seconds(), "s")
	for name, durations := range took {
		slices.Sort(durations)
		b.ReportMetric(durations[len(durations)/2].Seconds()*1000, name+"-p50-ms")
		b.ReportMetric(durations[len(durations)*95/100].Seconds()*1000, name+"-p95-ms")
		b.ReportMetric(durations[len(durations)-1].Seconds()*1000, name+"-max-ms")
	}
}
