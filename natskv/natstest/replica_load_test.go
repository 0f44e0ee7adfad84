package natstest

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// The tests of this file run in bubbles, where times are those of the protocol and do not depend on
// the machine. The benchmarks measure the same scenarios in real time.

// A loadRun is a replica at the end of a distant link, while the bucket gets 1,000 writes and a
// PurgeDeletes each second.
type loadRun struct {
	keys  int
	burst int // writes that are sent together
	opts  []natskv.ReplicaOption
}

// A loadResult is what a watcher of the replica has measured.
type loadResult struct {
	medianLag, maxLag time.Duration // from the start of a write until the replica shows it or a later one
	requestsPerSecond float64
}

func (l loadRun) measure(t testing.TB, duration time.Duration) loadResult {
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	writer, edge := connectTo(t, s).Conn(), distantClient(t, s)
	r := openReplica(t, kv.New(), edge, l.opts...)
	refresh(t, r)
	w, err := r.Watch(t.Context(), "a.key.*", jetstream.UpdatesOnly())
	require.NoError(t, err)
	defer w.Stop()

	writes := int(duration / time.Millisecond)
	began, requests := time.Now(), edge.Conn().Stats().OutMsgs
	due := func(n int) time.Time { return began.Add(time.Duration(n-n%l.burst) * time.Millisecond) }
	run, stop := background(t)
	defer stop()
	run(func(ctx context.Context) {
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(time.Until(due(n)))
			_ = writer.Publish(fmt.Sprint("$KV.b.a.key.", n%l.keys), fmt.Append(nil, n))
		}
	})
	run(func(ctx context.Context) {
		for n := 0; ctx.Err() == nil; n++ {
			_ = b.Delete(ctx, fmt.Sprint("a.brief.", n))
			time.Sleep(time.Second)
			_ = b.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(-1))
		}
	})
	var lags []time.Duration
	for len(lags) < writes {
		e := <-w.Updates()
		require.NotNil(t, e, "the watcher has ended")
		n, _ := strconv.Atoi(string(e.Value()))
		for len(lags) <= n {
			lags = append(lags, time.Since(due(len(lags))))
		}
	}
	rate := float64(edge.Conn().Stats().OutMsgs-requests) / time.Since(began).Seconds()
	require.EqualValues(t, 1, r.State().Copies)
	slices.Sort(lags)
	return loadResult{medianLag: lags[len(lags)/2], maxLag: lags[len(lags)-1], requestsPerSecond: rate}
}

var loadRuns = []struct {
	name string
	loadRun
}{
	{"keys=1000", loadRun{keys: 1000, burst: 1}},
	{"keys=5", loadRun{keys: 5, burst: 10}},
	{"partial", loadRun{keys: 1000, burst: 1, opts: []natskv.ReplicaOption{natskv.OnlyKeys("a.>")}}},
}

func TestReplicaKeepsUpWithinItsBudget(t *testing.T) {
	for _, l := range loadRuns {
		t.Run(l.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				result := l.measure(t, 12*time.Second)
				// With bursts, the scheduler decides which writes are overwritten before their delivery. The
				// replica holds writes back behind such holes, so only the maximum is bounded.
				if l.burst == 1 {
					require.Less(t, result.medianLag, roundTrip)
				}
				require.Less(t, result.maxLag, 1500*time.Millisecond)
				require.LessOrEqual(t, result.requestsPerSecond, 1.0)
			})
		})
	}
}

func BenchmarkReplicaLag(b *testing.B) {
	for _, l := range loadRuns {
		b.Run(l.name, func(b *testing.B) {
			var result loadResult
			for b.Loop() {
				result = l.measure(b, 15*time.Second)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(result.medianLag.Seconds()*1000, "median-ms")
			b.ReportMetric(result.maxLag.Seconds()*1000, "max-ms")
			b.ReportMetric(result.requestsPerSecond, "requests/s")
		})
	}
}

// Each write, accepted or rejected, takes as long as the client's and no further request.
func TestReplicaWritesTakeOneRoundTrip(t *testing.T) {
	for name, opts := range map[string][]natskv.ReplicaOption{"full": nil, "partial": {natskv.OnlyKeys("k")}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, b := newBucket(t, jetstream.KeyValueConfig{})
				ctx, edge := t.Context(), distantClient(t, s)
				r := openReplica(t, kv.New(), edge, opts...)
				refresh(t, r)
				timed := func(write func() error) error {
					_, err := b.PutString(ctx, "other", "v")
					require.NoError(t, err)
					began, requests := time.Now(), edge.Conn().Stats().OutMsgs
					err = write()
					require.LessOrEqual(t, time.Since(began), roundTrip*11/10)
					require.EqualValues(t, 1, edge.Conn().Stats().OutMsgs-requests)
					return err
				}
				require.NoError(t, timed(func() error { _, err := r.PutString(ctx, "k", "v"); return err }))
				require.Equal(t, "v", valueOf(t, r, "k"))
				require.NoError(t, timed(func() error { return r.Delete(ctx, "k") }))
				require.Equal(t, "none", valueOf(t, r, "k"))
				require.NoError(t, timed(func() error { return r.Purge(ctx, "k") }))

				_, err := b.PutString(ctx, "k", "newer")
				require.NoError(t, err)
				err = timed(func() error { _, err := r.Update(ctx, "k", nil, 1); return err })
				require.ErrorIs(t, err, jetstream.ErrKeyRevisionMismatch)
				require.Equal(t, "newer", valueOf(t, r, "k"))
				err = timed(func() error { return r.Delete(ctx, "k", jetstream.LastRevision(1)) })
				require.ErrorIs(t, err, jetstream.ErrKeyRevisionMismatch)
			})
		})
	}
}

// BenchmarkReplicaDistantPut alternates between the client and a replica, while another client
// writes 1,000 times a second.
func BenchmarkReplicaDistantPut(b *testing.B) {
	s, _ := newBucket(b, jetstream.KeyValueConfig{})
	client, err := distantClient(b, s).KeyValue(b.Context(), "b")
	require.NoError(b, err)
	r := openReplica(b, kv.New(), distantClient(b, s))
	refresh(b, r)
	writer := connectTo(b, s).Conn()
	run, stop := background(b)
	defer stop()
	run(func(ctx context.Context) {
		for n, began := 0, time.Now(); ctx.Err() == nil; n++ {
			time.Sleep(time.Until(began.Add(time.Duration(n) * time.Millisecond)))
			_ = writer.Publish(fmt.Sprint("$KV.b.other.", n%1000), nil)
		}
	})
	var total [2]time.Duration
	for b.Loop() {
		for i, way := range []jetstream.KeyValue{client, r} {
			began := time.Now()
			_, err := way.Put(b.Context(), "k", nil)
			require.NoError(b, err)
			total[i] += time.Since(began)
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(total[1])/float64(total[0]), "replica/client")
}

// quietTraffic returns the bytes per second that a quiet partial replica of some keys receives and
// sends, while another key of the bucket is overwritten.
func quietTraffic(t testing.TB, keys int, duration time.Duration) float64 {
	s, b := newBucket(t, jetstream.KeyValueConfig{})
	fillKeys(t, connectTo(t, s), "a.", keys)
	for range 300 { // too many for the list of deleted revisions
		_, err := b.Put(t.Context(), "other", nil)
		require.NoError(t, err)
	}
	edge := distantClient(t, s)
	refresh(t, openReplica(t, kv.New(), edge, natskv.OnlyKeys("a.*")))
	time.Sleep(time.Second)
	before := edge.Conn().Stats()
	for began := time.Now(); time.Since(began) < duration; time.Sleep(100 * time.Millisecond) {
		_, err := b.Put(t.Context(), "other", nil)
		require.NoError(t, err)
	}
	after := edge.Conn().Stats()
	require.LessOrEqual(t, float64(after.OutMsgs-before.OutMsgs), duration.Seconds())
	return float64(after.InBytes+after.OutBytes-before.InBytes-before.OutBytes) / duration.Seconds()
}

// fillKeys writes n keys with a prefix to the bucket b.
func fillKeys(t testing.TB, js jetstream.JetStream, prefix string, n int) {
	for i := range n {
		_, err := js.PublishAsync(fmt.Sprint("$KV.b.", prefix, i), []byte("v"))
		require.NoError(t, err)
		if i%1000 == 999 || i == n-1 {
			<-js.PublishAsyncComplete()
		}
	}
}

func TestQuietPartialReplicaCostsLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Less(t, quietTraffic(t, 5000, time.Minute), 1000.0)
	})
}

func BenchmarkReplicaQuiet(b *testing.B) {
	for _, keys := range []int{100, 100_000} {
		b.Run(fmt.Sprint("keys=", keys), func(b *testing.B) {
			var traffic float64
			for b.Loop() {
				traffic = quietTraffic(b, keys, 20*time.Second)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(traffic, "B/s")
		})
	}
}
