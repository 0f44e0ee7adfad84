// Package kvprom exports [kv.DB.Metrics] to Prometheus. It is a module of its own, so that package kv
// does not depend on the Prometheus client.
//
//	prometheus.MustRegister(kvprom.NewCollector(db))
//
// A bucket has 6 series, and 13 once it is loaded. examples/visits/alerts.yml has alerting rules,
// and the manual lists the series: https://github.com/revkv/kv/blob/main/docs/service.md#monitor-it
package kvprom

import (
	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/revkv/kv"
)

// NewCollector returns a collector of the counters of a database, and of the sizes of its loaded
// buckets. A scrape loads no bucket, makes no request, and waits for no commit. Metrics that do not
// apply to the database, such as those of a disk for a database in memory, are omitted.
//
// To register several databases, give each one a label with [prometheus.WrapRegistererWith].
func NewCollector(db *kv.DB) prometheus.Collector { return collector{db} }

type collector struct{ db *kv.DB }

func (collector) Describe(out chan<- *prometheus.Desc) {
	describe(out, bucketCounters, bucketSizes, bucketCache)
	describe(out, storeHealth, diskCounters, diskSpace, clusterCounters)
	out <- fsyncs
	out <- roundTrips
}

func (c collector) Collect(out chan<- prometheus.Metric) { collectAll(out, c.db.Metrics()) }

func collectAll(out chan<- prometheus.Metric, m kv.Metrics) {
	collect(out, storeHealth, &m, nil) // any store can fail
	hasDisk := len(m.Fsyncs.Bounds) > 0
	if hasDisk {
		out <- histogram(fsyncs, m.Fsyncs)
		collect(out, diskCounters, &m, nil)
	}
	if m.DiskFree >= 0 {
		collect(out, diskSpace, &m, nil)
	}
	onCluster := len(m.RoundTrips.Bounds) > 0
	if onCluster {
		out <- histogram(roundTrips, m.RoundTrips)
		collect(out, clusterCounters, &m, nil)
	}
	for name, b := range m.Buckets {
		labels := []*dto.LabelPair{{Name: new(bucketLabel), Value: &name}}
		collect(out, bucketCounters, &b, labels)
		if b.Loaded {
			collect(out, bucketSizes, &b, labels)
		}
		if b.CacheAge != 0 {
			collect(out, bucketCache, &b, labels)
		}
	}
}

func describe[T any](out chan<- *prometheus.Desc, groups ...[]metric[T]) {
	for _, group := range groups {
		for _, m := range group {
			out <- m.desc
		}
	}
}

func collect[T any](out chan<- prometheus.Metric, group []metric[T], source *T, labels []*dto.LabelPair) {
	for _, m := range group {
		out <- &sample{desc: m.desc, isCounter: m.isCounter, value: m.read(source), labels: labels}
	}
}

// A sample is like the result of prometheus.NewConstMetric, but shares its labels with the other
// samples of its bucket. That saves most allocations of Collect: see BenchmarkScrape.
type sample struct {
	desc      *prometheus.Desc
	isCounter bool
	value     float64
	labels    []*dto.LabelPair // without spare capacity, because wrapping registerers append to it
}

func (s *sample) Desc() *prometheus.Desc { return s.desc }

func (s *sample) Write(out *dto.Metric) error {
	out.Label = s.labels
	if s.isCounter {
		out.Counter = &dto.Counter{Value: &s.value}
	} else {
		out.Gauge = &dto.Gauge{Value: &s.value}
	}
	return nil
}

func histogram(desc *prometheus.Desc, h kv.Histogram) prometheus.Metric {
	counts := make(map[float64]uint64, len(h.Bounds))
	for i, bound := range h.Bounds {
		counts[bound.Seconds()] = h.Counts[i]
	}
	return prometheus.MustNewConstHistogram(desc, h.Count, h.Sum.Seconds(), counts)
}
