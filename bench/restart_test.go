package bench

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// BenchmarkRestart measures how long a program waits for its first page: it opens a directory, gets a
// key, and lists a hundred. The time is elapsed, and the CPU time is reported besides. The sort of the
// other keys continues in the background, and cpu-ns/all includes it with a listing of all keys.
func BenchmarkRestart(b *testing.B) {
	benchmarkRestarts(b, "200k", 200_000)
	benchmarkRestarts(b, "1M", 1_000_000)
	if *huge {
		benchmarkRestarts(b, "10M", 10_000_000)
	}
}

func benchmarkRestarts(b *testing.B, label string, keys int) {
	for _, s := range []shape{
		{name: "plain", history: 1, revisions: 1},
		{name: "ttl", history: 5, revisions: 3, options: []kv.PutOption{kv.KeyTTL(24 * time.Hour)}},
	} {
		b.Run(fmt.Sprintf("keys=%s/shape=%s/engine=kv", label, s.name), func(b *testing.B) {
			benchmarkRestart(b, s, size(keys))
		})
	}
}

func benchmarkRestart(b *testing.B, s shape, keys int) {
	dir := b.TempDir()
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(b, err)
	s.fillIn(b, db, keys)
	require.NoError(b, db.Close())

	var untilPage, untilAll float64
	for b.Loop() {
		b.StopTimer()
		debug.FreeOSMemory() // a new process pays for each page
		b.StartTimer()
		began := cpuTime()
		db, err := kv.Open(dir)
		require.NoError(b, err)
		bucket, err := db.Bucket(b.Context(), "b")
		require.NoError(b, err)
		_, err = bucket.Get(b.Context(), recordKey(keys/2))
		require.NoError(b, err)
		require.Equal(b, min(keys, 100), countKeys(b, bucket, kv.Limit(100)))
		untilPage += float64(cpuTime() - began)

		b.StopTimer()
		require.Equal(b, keys, countKeys(b, bucket))
		untilAll += float64(cpuTime() - began)
		require.NoError(b, db.Close())
		b.StartTimer()
	}
	b.ReportMetric(untilPage/float64(b.N), "cpu-ns/op")
	b.ReportMetric(untilAll/float64(b.N), "cpu-ns/all")
}

func countKeys(b *testing.B, bucket *kv.Bucket, opts ...kv.ListOption) (n int) {
	for _, err := range bucket.Keys(b.Context(), ">", opts...) {
		if err != nil {
			b.Fatal(err)
		}
		n++
	}
	return n
}
