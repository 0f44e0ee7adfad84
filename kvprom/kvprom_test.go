package kvprom

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// everything collects metrics in which each field applies, and has a value of its own.
type everything struct{ collector }

func (everything) Collect(out chan<- prometheus.Metric) {
	collectAll(out, kv.Metrics{
		Buckets: map[string]kv.BucketMetrics{"b": {
			Commits: 1, ConditionRejections: 2, LimitRejections: 3, Retries: 4, Expired: 5, Evicted: 6,
			CacheAge: 7 * time.Second, Loaded: true,
			Keys: 8, Markers: 9, Values: 10, Watchers: 11, Bytes: 12, DiskSize: 13, Garbage: 14,
		}},
		BytesWritten: 15, Compactions: 16, CompactionFailures: 17, Throttled: 18 * time.Second, DiskFree: 19,
		UnknownOutcomes: 20, Resyncs: 21, WriteFailures: 28, WriteWait: 29 * time.Second,
		Fsyncs:     kv.Histogram{Count: 23, Sum: 24 * time.Second, Bounds: []time.Duration{time.Millisecond}, Counts: []uint64{22}},
		RoundTrips: kv.Histogram{Count: 26, Sum: 27 * time.Second, Bounds: []time.Duration{time.Second}, Counts: []uint64{25}},
	})
}

// scrape returns the samples of a registry in the text format.
func scrape(t *testing.T, g prometheus.Gatherer) string {
	families, err := g.Gather()
	require.NoError(t, err)
	var text strings.Builder
	for _, family := range families {
		_, err := expfmt.MetricFamilyToText(&text, family)
		require.NoError(t, err)
	}
	return regexp.MustCompile("(?m)^#.*\n").ReplaceAllString(text.String(), "")
}

func registryOf(c prometheus.Collector) *prometheus.Registry {
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(c)
	return registry
}

func TestEachFieldHasAMetric(t *testing.T) {
	require.Equal(t, `revkv_bucket_cache_age_seconds{bucket="b"} 7
revkv_bucket_commits_total{bucket="b"} 1
revkv_bucket_condition_rejections_total{bucket="b"} 2
revkv_bucket_disk_bytes{bucket="b"} 13
revkv_bucket_evicted_keys_total{bucket="b"} 6
revkv_bucket_expired_keys_total{bucket="b"} 5
revkv_bucket_garbage_bytes{bucket="b"} 14
revkv_bucket_keys{bucket="b"} 8
revkv_bucket_limit_rejections_total{bucket="b"} 3
revkv_bucket_markers{bucket="b"} 9
revkv_bucket_retries_total{bucket="b"} 4
revkv_bucket_revisions{bucket="b"} 10
revkv_bucket_size_bytes{bucket="b"} 12
revkv_bucket_watchers{bucket="b"} 11
revkv_commit_round_trip_seconds_bucket{le="1"} 25
revkv_commit_round_trip_seconds_bucket{le="+Inf"} 26
revkv_commit_round_trip_seconds_sum 27
revkv_commit_round_trip_seconds_count 26
revkv_compaction_failures_total 17
revkv_compactions_total 16
revkv_disk_free_bytes 19
revkv_fsync_duration_seconds_bucket{le="0.001"} 22
revkv_fsync_duration_seconds_bucket{le="+Inf"} 23
revkv_fsync_duration_seconds_sum 24
revkv_fsync_duration_seconds_count 23
revkv_resyncs_total 21
revkv_throttled_seconds_total 18
revkv_unknown_outcomes_total 20
revkv_write_failures_total 28
revkv_write_wait_seconds 29
revkv_written_bytes_total 15
`, scrape(t, registryOf(everything{})))
}

func TestLint(t *testing.T) {
	problems, err := testutil.CollectAndLint(everything{})
	require.NoError(t, err)
	require.Empty(t, problems)
}

func TestManualNamesExactlyTheMetrics(t *testing.T) {
	manual, err := os.ReadFile("../docs/service.md")
	require.NoError(t, err)
	documented := map[string]bool{}
	for _, name := range regexp.MustCompile(`revkv_\w+`).FindAllString(string(manual), -1) {
		documented[strings.TrimSuffix(name, "_bucket")] = true
	}
	families, err := registryOf(everything{}).Gather()
	require.NoError(t, err)
	exported := map[string]bool{}
	for _, family := range families {
		exported[family.GetName()] = true
	}
	require.Equal(t, exported, documented)
}

func TestDatabasesShareARegistry(t *testing.T) {
	registry := prometheus.NewPedanticRegistry()
	for _, name := range []string{"first", "second"} {
		db := kv.New()
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", name)
		require.NoError(t, err)
		prometheus.WrapRegistererWith(prometheus.Labels{"app": name}, registry).MustRegister(NewCollector(db))
	}
	text := scrape(t, registry)
	require.Contains(t, text, `revkv_bucket_size_bytes{app="first",bucket="b"} 6`)
	require.Contains(t, text, `revkv_bucket_size_bytes{app="second",bucket="b"} 7`)
	require.NotRegexp(t, "fsync|free|round_trip|cache_age", text, "they do not apply in memory")
}

func TestScrapeLoadsNoBucket(t *testing.T) {
	db := reopened(t, 3)
	registry := registryOf(NewCollector(db))
	for range 2 {
		text := scrape(t, registry)
		require.Equal(t, 3, strings.Count(text, "revkv_bucket_commits_total"))
		require.NotContains(t, text, "revkv_bucket_keys")
	}

	b, err := db.Bucket(t.Context(), "b1")
	require.NoError(t, err)
	_, err = b.Get(t.Context(), "k")
	require.NoError(t, err)
	text := scrape(t, registry)
	require.Contains(t, text, `revkv_bucket_keys{bucket="b1"} 1`)
	require.Equal(t, 1, strings.Count(text, "revkv_bucket_keys"))

	require.NoError(t, db.Close())
	require.NotContains(t, scrape(t, registry), "revkv_bucket_")
}

// reopened returns a database in a directory, with unused buckets of one key.
func reopened(t testing.TB, buckets int) *kv.DB {
	dir := t.TempDir()
	db, err := kv.Open(dir, kv.SyncEvery(time.Hour))
	require.NoError(t, err)
	for i := range buckets {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: fmt.Sprint("b", i)})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
	}
	require.NoError(t, db.Close())
	db, err = kv.Open(dir)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

// BenchmarkScrape reads the metrics of 2,000 buckets, alone and through a registry.
func BenchmarkScrape(b *testing.B) {
	db := reopened(b, 2000)
	registry := prometheus.NewRegistry()
	registry.MustRegister(NewCollector(db))
	measure := func(b *testing.B) {
		b.Run("Metrics", func(b *testing.B) {
			for b.Loop() {
				db.Metrics()
			}
		})
		b.Run("Gather", func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				_, err := registry.Gather()
				require.NoError(b, err)
			}
		})
	}
	b.Run("unused", measure)
	for name := range db.Metrics().Buckets {
		bucket, err := db.Bucket(b.Context(), name)
		require.NoError(b, err)
		_, err = bucket.Get(b.Context(), "k")
		require.NoError(b, err)
	}
	b.Run("loaded", measure)
}
