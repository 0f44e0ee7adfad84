package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// Independent transactions of a database share a commit.

// readThenWrite returns a transaction that reads some keys, and writes one.
func readThenWrite(written string, read ...string) func(*kv.Tx) error {
	return func(tx *kv.Tx) error {
		for _, key := range read {
			if _, err := tx.Get(key); err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
				return err
			}
		}
		return tx.Put(written, nil)
	}
}

func readsNothing(string) []string   { return nil }
func readsTwo(own string) []string   { return []string{own, own + ".limit"} }
func readsOneForAll(string) []string { return []string{"settings"} }

// writeIndependently runs writers in each database until wait returns. Each writes a key of
// its own. The results are the commits per second, and the messages to the stream per commit.
func (l *load) writeIndependently(writers int, reads func(own string) []string, wait func(*load)) (perSecond, sends float64) {
	tb := l.tb
	var sent atomic.Int64
	sub, err := l.plainConn.Subscribe("$KV."+l.plain.Bucket()+".>", func(*nats.Msg) { sent.Add(1) })
	require.NoError(tb, err)
	defer sub.Unsubscribe()
	require.NoError(tb, l.plainConn.FlushWithContext(patient(tb)))
	began := time.Now()
	for i := range writers * len(l.buckets) {
		own, b := fmt.Sprint("own.", i), l.buckets[i%len(l.buckets)]
		l.repeat("write", 0, func() error { return errorOf(b.Transact(l.ctx, readThenWrite(own, reads(own)...))) })
	}
	wait(l)
	l.stop()
	done := l.of("write")
	assert.Empty(tb, done.conflicts)
	return rate(done, time.Since(began)), float64(sent.Load()) / float64(len(done.took))
}

func lasting(d time.Duration) func(*load) { return func(*load) { time.Sleep(d) } }

func TestIndependentTransactionsScale(t *testing.T) {
	testsize.SkipIfShort(t, "simulates thousands of commits")
	for _, writers := range []int{10, 100} {
		synctest.Test(t, func(t *testing.T) {
			l := newLoadAt(t, bubbleTestbed{startInBubble(t)}, distantLatency)
			perSecond, sends := l.writeIndependently(writers, readsTwo, lasting(1500*time.Millisecond))
			puts := float64(3*writers) / (2 * distantLatency).Seconds() // one per round trip
			t.Logf("3 × %d writers: %.2f of the rate of Put, %.2f sends per commit", writers, perSecond/puts, sends)
			assert.GreaterOrEqual(t, perSecond/puts, 0.25)
			assert.LessOrEqual(t, sends, 2.0)
		})
	}
}

// The test has one database, because the collisions between several depend on the speed of the machine.
func TestReadersOfOneKeyShareItsGuard(t *testing.T) {
	const commitsPerWriter = 30
	testsize.SkipIfShort(t, "makes thousands of commits")
	t.Parallel()
	c := startServers(t, 3)
	for _, writers := range []int{5, 50} {
		l := newLoadAt(t, c, distantLatency)
		l.buckets = l.buckets[:1]
		_, sends := l.writeIndependently(writers, readsOneForAll, func(l *load) {
			await(t, "the writers commit", func() bool { return len(l.of("write").took) >= commitsPerWriter*writers })
		})
		t.Logf("%d writers: %.2f sends per commit", writers, sends)
		assert.LessOrEqual(t, sends, 2.0)
	}
}

// BenchmarkIndependentTransactions measures 3 × 10 writers on three server processes.
func BenchmarkIndependentTransactions(b *testing.B) {
	c, wait := startNetwork(b, 3), lasting(5*time.Second)
	for name, reads := range map[string]func(string) []string{"two-keys": readsTwo, "common-key": readsOneForAll} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				puts, _ := newLoadAt(b, c, distantLatency).writeIndependently(10, readsNothing, wait)
				perSecond, sends := newLoadAt(b, c, distantLatency).writeIndependently(10, reads, wait)
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(perSecond, "commits/s")
				b.ReportMetric(perSecond/puts, "of-Put")
				b.ReportMetric(sends, "sends/commit")
			}
		})
	}
}

// In a run, each database has a team whose workers write a desk each, at the same time.
const teamSize = 4

func desksOf(site string) []string { return keysOf("desk-"+site, teamSize) }

// workAsTeam starts a transaction for each desk. A few also read a key that others change.
// Some are cancelled, at any stage of their commit.
func (c *client) workAsTeam(ctx context.Context, b *kv.Bucket, desks []string) error {
	const hastyParticipants, hastyParticipantTimeout = 8, 200 * time.Millisecond
	onlyCommon := c.random.IntN(3) == 0 // so that key guards suffice
	results := make(chan error)
	for _, desk := range desks {
		read := []string{"unchanged", desk}
		if onlyCommon {
			read = read[:1]
		} else if c.random.IntN(teamSize) == 0 {
			read = append(read, c.pick(slices.Concat(desks, nurses)))
		}
		timeout := 2 * callTimeout
		if c.random.IntN(hastyParticipants) == 0 {
			timeout = time.Duration(c.random.Int64N(int64(hastyParticipantTimeout)))
		}
		go func() { results <- c.workAtDesk(ctx, b, desk, read, timeout) }()
	}
	var first error
	for range desks {
		if err := <-results; first == nil {
			first = err
		}
	}
	return first
}

// workAtDesk runs one transaction of a team. It hides an error that its own timeout explains.
func (c *client) workAtDesk(ctx context.Context, b *kv.Bucket, desk string, read []string, timeout time.Duration) error {
	own, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	err := c.transact(own, b, func(a *attempt) error {
		for _, key := range read {
			a.getOrAbsent(key)
		}
		a.put(desk, 0)
		return nil
	})
	if own.Err() != nil && ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	return err
}

func (a *attempt) getOrAbsent(key string) {
	a.get(key)
	if errors.Is(a.err, kv.ErrKeyNotFound) {
		a.err = nil
		a.call.reads = append(a.call.reads, version{key: key})
	}
}

// awaitSharedCommit waits until the stream stores a desk in a batch, which no transaction does
// alone.
func (r *run) awaitSharedCommit() {
	var after uint64
	await(r.t, "transactions share a commit", func() bool {
		ctx, cancel := context.WithTimeout(r.t.Context(), plainTimeout)
		defer cancel()
		stream, err := r.js.Stream(ctx, "KV_"+r.bucket)
		if err != nil {
			return false
		}
		if after == 0 {
			after = stream.CachedInfo().State.LastSeq
		}
		for i := range r.sites {
			if hasSharedCommit(ctx, stream, desksOf(fmt.Sprint("db", i)), after) {
				return true
			}
		}
		return false
	})
}

// hasSharedCommit reports whether a desk was last written in a batch, after a revision.
func hasSharedCommit(ctx context.Context, stream jetstream.Stream, desks []string, after uint64) bool {
	prefix := strings.TrimSuffix(stream.CachedInfo().Config.Subjects[0], ">")
	for _, desk := range desks {
		m, err := stream.GetLastMsgForSubject(ctx, prefix+desk)
		if err == nil && m.Sequence > after && m.Header.Get("Nats-Batch-Id") != "" {
			return true
		}
	}
	return false
}
