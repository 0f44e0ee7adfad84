package cluster

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/internal/testkit/testsize"
)

// The targets of speed under contention. R is the median duration of a Put in a quiet bucket.

var (
	workloads = []workload{queue, queueByKey, inventory}
	noises    = []noise{steadyPuts, hammer, plainPuts, plainHammer}
)

// TestTargets requires the targets in a bubble. Only the links take time there, so the figures
// count round trips, and do not depend on the speed of the machine.
func TestTargets(t *testing.T) {
	const roundTrip = 2 * loadLatency
	const quickDuration = 300 * roundTrip // exceeds every limit of a wait but that of ten seconds
	testsize.SkipIfShort(t, "simulates thousands of commits")
	t.Parallel()
	for _, w := range workloads {
		for _, n := range noises {
			t.Run(w.name+"/"+n.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					m := measureLoad(t, bubbleTestbed{startInBubble(t)}, w, n, testsize.Pick(quickDuration, fullDuration(n)))
					assert.Equal(t, roundTrip, m.r, "a quiet Put takes one round trip")
					for _, target := range m.targets() {
						t.Log(target)
						assert.True(t, target.met, target)
					}
				})
			})
		}
	}
}

// BenchmarkTargets prints the figures of three server processes with their targets. A missed target
// does not fail the benchmark, because a loaded machine misses them.
//
//	go test -run '^$' -bench Targets -benchtime 1x ./natskv/natstest/cluster
func BenchmarkTargets(b *testing.B) {
	c := startNetwork(b, 3)
	for _, w := range workloads {
		for _, n := range noises {
			b.Run(w.name+"/"+n.name, func(b *testing.B) {
				for b.Loop() {
					m := measureLoad(b, c, w, n, fullDuration(n))
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(m.r.Seconds()*1000, "ms/R")
					b.ReportMetric(rate(m.all, m.duration), "commits/s")
					for _, target := range m.targets() {
						b.Log(target)
					}
				}
			})
		}
	}
}

// fullDuration returns a duration that exceeds every wait that the targets allow during a noise.
func fullDuration(n noise) time.Duration {
	if n.name == plainHammer.name {
		return 12 * time.Second
	}
	return 4 * time.Second
}

// A measurement is the results of a workload during a noise.
type measurement struct {
	workload workload
	noise    noise
	duration time.Duration

	r         time.Duration
	rateAlone float64 // of the noise without the workload, per second

	ranges, others, all results // of the transactions
	unrelated           results // of the noise
}

func measureLoad(tb testing.TB, bed testbed, w workload, n noise, duration time.Duration) *measurement {
	m := &measurement{workload: w, noise: n, duration: duration}
	quietFor := min(duration/4, time.Second)
	quiet := newLoad(tb, bed)
	for i, bucket := range quiet.buckets {
		quiet.repeat("put", 0, func() error { return errorOf(bucket.Put(quiet.ctx, noiseKey(i), nil)) })
	}
	time.Sleep(quietFor)
	quiet.stop()
	m.r = median(quiet.of("put"))

	if n.name == hammer.name {
		alone := newLoad(tb, bed)
		n.start(alone)
		time.Sleep(quietFor)
		alone.stop()
		m.rateAlone = rate(alone.of("noise"), quietFor)
	}

	l := startLoad(tb, bed, w, n)
	time.Sleep(duration)
	l.stop()
	m.ranges = l.sum(w.ranges)
	m.others = l.sum(w.others)
	m.all = l.sum(slices.Concat(w.ranges, w.others))
	m.unrelated = l.of("noise")
	return m
}

func (m *measurement) inR(d time.Duration) float64 { return float64(d) / float64(m.r) }

func (m *measurement) targets() []target {
	noConflicts := atMost("conflicts", float64(len(m.all.conflicts)), 0)
	withTurns := []target{
		noConflicts,
		atMost("longest wait in R", m.inR(m.all.longest), 40),
		atMost("median unrelated Put in R", m.inR(median(m.unrelated)), 4),
		atMost("longest unrelated Put in R", m.inR(m.unrelated.longest), 20),
	}
	switch m.noise.name {
	case steadyPuts.name:
		kept := atLeast("share of unrelated Puts that complete", float64(len(m.unrelated.took))/float64(m.unrelated.scheduled), 0.9)
		return append(slices.Concat(withTurns, m.perRange(4)), kept)
	case hammer.name:
		kept := atLeast("share of their own rate that unrelated Puts keep", rate(m.unrelated, m.duration)/m.rateAlone, 1.0/3)
		return append(slices.Concat(withTurns, m.perRange(5)), kept)
	case plainPuts.name:
		return append(m.perRange(8), noConflicts, atMost("longest wait in seconds", m.all.longest.Seconds(), 1))
	}
	return []target{
		atMost("conflicts without a stream guard", float64(len(m.others.conflicts)), 0),
		atMost("longest wait without a stream guard in seconds", m.others.longest.Seconds(), 1),
		atMost("longest wait with a stream guard in seconds", m.ranges.longest.Seconds(), 10),
	}
}

// perRange returns the target for the commits with a stream guard, if the workload has any.
func (m *measurement) perRange(limit float64) []target {
	if len(m.workload.ranges) == 0 {
		return nil
	}
	return []target{atMost("R per commit with a stream guard", m.inR(m.duration)/float64(len(m.ranges.took)), limit)}
}

// rate returns the successful calls per second.
func rate(r results, duration time.Duration) float64 {
	return float64(len(r.took)) / duration.Seconds()
}

func median(r results) time.Duration {
	if len(r.took) == 0 {
		return r.longest
	}
	return r.took[len(r.took)/2]
}

// A target is a figure that has been compared with its limit.
type target struct {
	met  bool
	text string
}

func atMost(what string, got, limit float64) target {
	return target{got <= limit, fmt.Sprintf("%s: %.4g, at most %.3g", what, got, limit)}
}

func atLeast(what string, got, limit float64) target {
	return target{got >= limit, fmt.Sprintf("%s: %.4g, at least %.3g", what, got, limit)}
}

func (t target) String() string {
	if t.met {
		return "met    " + t.text
	}
	return "MISSED " + t.text
}
