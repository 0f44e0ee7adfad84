package cluster

import (
	"context"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

// The targets of a database with a cache.
const (
	maxHeapRatio    = 1.25 // to the heap of a directory
	maxRestartRatio = 1.3  // of the bytes that a restart receives, to the changed ones

	// A bucket of any size needs this much more, for requests and buffers.
	restartOverhead = 20_000
	heapOverhead    = 500_000
)

const (
	largeValue   = 20_000
	sizedLatency = 10 * time.Millisecond // in each direction
)

var benchmarkKeys = flag.Int("keys", 25_000, "the number of keys in BenchmarkCache, each with 20 kB")

var sized = kv.Config{Bucket: "sized"}

// putEvery writes incompressible values to every step-th of some keys, and returns their size.
func putEvery(tb testing.TB, b *kv.Bucket, step, keys, size int, opts ...kv.PutOption) (bytes int) {
	const batchBytes = 500_000
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
	var ops []kv.Op
	for i := step - 1; i < keys; i += step {
		ops = append(ops, kv.PutOp(fmt.Sprint("key.", i), value, opts...))
	}
	for batch := range slices.Chunk(ops, batchBytes/size) {
		eventually(tb, func(context.Context) error { return errorOf(b.Apply(patient(tb), batch...)) })
	}
	return len(ops) * size
}

// measureRestart overwrites 1% of the keys while a cache is closed, and returns what its next
// database receives. With a TTL, as many keys expire in that time, among them the newest.
func measureRestart(tb testing.TB, writer *kv.Bucket, js jetstream.JetStream, keys, size int, ttl time.Duration) (received, changed int) {
	cache := natskv.ClusterCache(tb.TempDir())
	db := open(tb, js, cache)
	b := ensureBucket(tb, db, sized)
	if ttl > 0 {
		putEvery(tb, b, 101, keys, size, kv.KeyTTL(ttl))
	}
	require.NoError(tb, db.Close())
	changed = putEvery(tb, writer, 100, keys, size)
	time.Sleep(2 * ttl)

	before := js.Conn().Stats().InBytes
	db = open(tb, js, cache)
	got, err := ensureBucket(tb, db, sized).Status(tb.Context())
	require.NoError(tb, err)
	time.Sleep(time.Second) // for messages in transit
	require.NoError(tb, db.Close())
	want, err := writer.Status(tb.Context())
	require.NoError(tb, err)
	require.Equal(tb, want.Newest, got.Newest)
	require.Equal(tb, want.Keys, got.Keys)
	return int(js.Conn().Stats().InBytes - before), changed
}

func TestRestartReceivesTheChanges(t *testing.T) {
	testsize.SkipIfShort(t, "writes thousands of keys")
	t.Parallel()
	const n, size = 1000, 2000
	for _, keys := range []int{n, 10 * n} {
		synctest.Test(t, func(t *testing.T) {
			s := startInBubble(t)
			writer := ensureBucket(t, open(t, connectInBubble(t, s)), sized)
			putEvery(t, writer, 1, keys, size)
			// From the second restart on, the overwritten keys are the newest of the cache.
			for _, ttl := range []time.Duration{time.Minute, time.Second, 0} {
				received, changed := measureRestart(t, writer, connectWithLatency(t, s, sizedLatency), keys, size, ttl)
				t.Logf("%d keys, TTL %v: received %d bytes for %d", keys, ttl, received, changed)
				assert.LessOrEqual(t, float64(received), maxRestartRatio*float64(changed)+restartOverhead)
			}
		})
	}
}

func liveHeap() float64 {
	runtime.GC()
	runtime.GC() // it empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

// heapOf returns by how much the heap grows if a database opens its bucket, and then rests.
func heapOf(tb testing.TB, rest time.Duration, open func() *kv.DB) float64 {
	before := liveHeap()
	db := open()
	require.NoError(tb, errorOf(ensureBucket(tb, db, sized).Get(tb.Context(), "key.0")))
	time.Sleep(rest)
	after := liveHeap()
	require.NoError(tb, db.Close())
	return after - before
}

// peakHeapOf returns the greatest growth of the live heap that it has sampled during a call.
func peakHeapOf(f func()) (peak float64) {
	const interval = 50 * time.Millisecond
	before, done := liveHeap(), make(chan struct{})
	var sampler sync.WaitGroup
	defer sampler.Wait()
	defer close(done)
	sampler.Go(func() {
		for {
			select {
			case <-time.After(interval):
				peak = max(peak, liveHeap()-before)
			case <-done:
				return
			}
		}
	})
	f()
	return
}

func openDirectory(tb testing.TB, dir string) *kv.DB {
	db, err := kv.Open(dir, kv.SyncNever())
	require.NoError(tb, err)
	tb.Cleanup(func() { assert.NoError(tb, db.Close()) })
	return db
}

// moveInLarge fills a bucket in a directory, and moves it to a database. It closes both.
func moveInLarge(tb testing.TB, target *kv.DB, keys int) (dir string) {
	dir = tb.TempDir()
	db := openDirectory(tb, dir)
	b := ensureBucket(tb, db, sized)
	putEvery(tb, b, 1, keys, largeValue)
	require.NoError(tb, natskv.Move(tb.Context(), target, b))
	require.NoError(tb, db.Close())
	require.NoError(tb, target.Close())
	return dir
}

// moveOutLarge moves the bucket of moveInLarge to a new directory.
func moveOutLarge(tb testing.TB, source *kv.DB) *kv.Bucket {
	db := openDirectory(tb, tb.TempDir())
	require.NoError(tb, natskv.Move(tb.Context(), db, ensureBucket(tb, source, sized)))
	return ensureBucket(tb, db, sized)
}

// importLarge imports a bucket under another name, and returns its status.
func importLarge(tb testing.TB, target *kv.DB, source *kv.Bucket) kv.Status {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(source.Export(tb.Context(), w)) }()
	b, err := target.ImportAs(tb.Context(), "imported", r)
	require.NoError(tb, err)
	status, err := b.Status(tb.Context())
	require.NoError(tb, err)
	require.NoError(tb, target.DeleteBucket(tb.Context(), b.Name()))
	return status
}

// It is not parallel, because it measures the heap of the process.
func TestCacheKeepsValuesOffTheHeap(t *testing.T) {
	const n = 100
	c := startNetwork(t, 1)
	for _, keys := range []int{n, 10 * n} {
		cache := natskv.ClusterCache(t.TempDir())
		cached := func() *kv.DB { return open(t, c.js, cache) }
		dir := moveInLarge(t, cached(), keys)
		db := cached()
		status := importLarge(t, db, moveOutLarge(t, db))
		assert.Equal(t, keys, status.Keys)
		assert.Greater(t, status.DiskSize, status.Bytes)
		require.NoError(t, db.Close())

		local := max(0, heapOf(t, 0, func() *kv.DB { return openDirectory(t, dir) }))
		heap := heapOf(t, 0, cached)
		t.Logf("%d keys: %.0f bytes of heap, and %.0f in a directory", keys, heap, local)
		assert.LessOrEqual(t, heap, maxHeapRatio*local+heapOverhead)
		deleteBucket(t, c.js, sized.Bucket)
	}
}

// BenchmarkCache measures a bucket of 500 MB on three server processes. It needs 8 GB of disk.
//
//	go test -run '^$' -bench Cache -benchtime 1x -timeout 0 ./natskv/natstest/cluster
func BenchmarkCache(b *testing.B) {
	const megabyte, rest = 1e6, 5 * time.Second // an idle store releases its buffers
	keys := *benchmarkKeys
	c := startNetwork(b, 3)
	distant, link := connectOverLink(b, c.Nodes[0])
	link.Delay(sizedLatency)
	for b.Loop() {
		b.ReportMetric(0, "ns/op")
		cache := natskv.ClusterCache(b.TempDir())
		cached := func() *kv.DB { return open(b, distant, cache) }
		var dir string
		b.ReportMetric(peakHeapOf(func() { dir = moveInLarge(b, open(b, c.js, cache), keys) })/megabyte, "MB-peak/move-in")
		b.ReportMetric(heapOf(b, rest, func() *kv.DB { return openDirectory(b, dir) })/megabyte, "MB-heap/directory")
		b.ReportMetric(heapOf(b, rest, cached)/megabyte, "MB-heap/first-start")
		b.ReportMetric(heapOf(b, rest, cached)/megabyte, "MB-heap/restart")

		db := open(b, c.js, cacheIf(b, true))
		var moved *kv.Bucket
		b.ReportMetric(peakHeapOf(func() { moved = moveOutLarge(b, db) })/megabyte, "MB-peak/move-out")
		b.ReportMetric(peakHeapOf(func() { importLarge(b, db, moved) })/megabyte, "MB-peak/import")

		writer := ensureBucket(b, db, sized)
		received, changed := measureRestart(b, writer, distant, keys, largeValue, 0)
		b.ReportMetric(float64(received)/float64(changed), "received/changed")
		received, changed = measureRestart(b, writer, distant, keys, largeValue, rest)
		b.ReportMetric(float64(received)/float64(changed), "received/changed-with-expiry")
		require.NoError(b, db.DeleteBucket(b.Context(), sized.Bucket))
	}
}
