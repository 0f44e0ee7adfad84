package natskvtest_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

func timeOf(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// linkedBucket returns a link, a bucket through it, and the same bucket without a connection.
func linkedBucket(t *testing.T, opts ...nats.Option) (link *natskvtest.Link, far, near jetstream.KeyValue) {
	t.Helper()
	server := kv.New()
	t.Cleanup(func() { require.NoError(t, server.Close()) })
	link = natskvtest.NewLink(t, server, opts...)
	js, err := jetstream.New(link.JetStream().Conn(), jetstream.WithDefaultTimeout(time.Minute)) // the machine may be busy
	require.NoError(t, err)
	far, err = js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
	require.NoError(t, err)
	near, err = natskv.New(server).KeyValue(t.Context(), "B")
	require.NoError(t, err)
	return link, far, near
}

func TestLatencyDelaysEachDirection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, far, near := linkedBucket(t)
		for _, latency := range []time.Duration{0, time.Second, time.Millisecond, 0, -time.Second} {
			link.SetLatency(latency)
			sent := time.Now()
			_, err := far.PutString(t.Context(), "k", "v")
			require.NoError(t, err)
			e, err := near.Get(t.Context(), "k")
			require.NoError(t, err)
			require.Equal(t, max(latency, 0), e.Created().Sub(sent))
			require.Equal(t, max(latency, 0), time.Since(e.Created()))
		}
	})
}

func TestLatencyDoesNotLimitThroughput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, far, _ := linkedBucket(t)
		link.SetLatency(25 * time.Millisecond)
		value := bytes.Repeat([]byte("0123456789"), 10_000) // more than one read of the client
		took := timeOf(func() {
			var callers sync.WaitGroup
			for i := range 100 {
				callers.Go(func() {
					_, err := far.Put(t.Context(), strconv.Itoa(i), value)
					assert.NoError(t, err)
					if e, err := far.Get(t.Context(), strconv.Itoa(i)); assert.NoError(t, err) {
						assert.True(t, bytes.Equal(value, e.Value()))
					}
				})
			}
			callers.Wait()
		})
		require.Equal(t, 100*time.Millisecond, took)
	})
}

func TestChangingLatencyKeepsTheOrder(t *testing.T) {
	test := func(t *testing.T) {
		const messages = 200
		link, _, _ := linkedBucket(t)
		nc, received := link.JetStream().Conn(), make(chan *nats.Msg, messages)
		_, err := nc.ChanSubscribe("echo", received)
		require.NoError(t, err)
		random := rand.New(rand.NewPCG(1, 2))
		for i := range messages {
			link.SetLatency(time.Duration(random.IntN(4)) * time.Millisecond)
			require.NoError(t, nc.Publish("echo", []byte(strconv.Itoa(i))))
			time.Sleep(100 * time.Microsecond)
		}
		for i := range messages {
			require.Equal(t, strconv.Itoa(i), string((<-received).Data))
		}
	}
	t.Run("simulated time", func(t *testing.T) { synctest.Test(t, test) })
	t.Run("real time", test)
}

func TestLatencyInRealTime(t *testing.T) {
	link, far, _ := linkedBucket(t)
	link.SetLatency(10 * time.Millisecond)
	took := timeOf(func() {
		_, err := far.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
	})
	require.GreaterOrEqual(t, took, 20*time.Millisecond)
	link.SetLatency(time.Hour)
	require.NoError(t, link.JetStream().Conn().Publish("subject", nil)) // the test does not wait for it
}

// A caller that has given up cannot take its write back.
func TestRequestInFlightArrives(t *testing.T) {
	for name, interrupt := range map[string]func(*natskvtest.Link){
		"close":     func(l *natskvtest.Link) { l.JetStream().Conn().Close() },
		"reconnect": func(l *natskvtest.Link) { _ = l.JetStream().Conn().ForceReconnect() },
		"outage":    (*natskvtest.Link).LoseRequests,
		"short outage": func(l *natskvtest.Link) {
			l.LoseRequests()
			l.Restore()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link, far, near := linkedBucket(t)
				link.SetLatency(time.Second)
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				defer cancel()
				_, err := far.PutString(ctx, "k", "v")
				require.ErrorIs(t, err, context.DeadlineExceeded)
				interrupt(link)
				_, err = near.Get(t.Context(), "k")
				require.ErrorIs(t, err, jetstream.ErrKeyNotFound)

				time.Sleep(time.Minute)
				e, err := near.Get(t.Context(), "k")
				require.NoError(t, err)
				require.EqualValues(t, 1, e.Revision())
			})
		})
	}
}

// The bubble would panic if a goroutine still waited for the traffic.
func TestTestMayFinishWithTrafficInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link, far, near := linkedBucket(t)
		w, err := far.WatchAll(t.Context(), jetstream.UpdatesOnly())
		require.NoError(t, err)
		link.SetLatency(time.Hour)
		_, err = near.PutString(t.Context(), "response", "v")
		require.NoError(t, err)
		require.NoError(t, link.JetStream().Conn().Publish("request", nil))
		synctest.Wait()
		link.SetLatency(time.Millisecond)
		require.NoError(t, link.JetStream().Conn().Publish("request", nil))
		time.Sleep(time.Second)
		require.Empty(t, w.Updates())
	})
}

func TestSlowClusterSurvivesAnOutage(t *testing.T) {
	for _, latency := range []time.Duration{time.Millisecond, 300 * time.Millisecond} {
		t.Run(latency.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, server := t.Context(), kv.New()
				defer server.Close()
				var links [2]*natskvtest.Link
				var buckets [2]*kv.Bucket
				for i := range links {
					links[i] = natskvtest.NewLink(t, server)
					links[i].SetLatency(latency)
					db, err := natskv.OpenCluster(ctx, links[i].JetStream())
					require.NoError(t, err)
					defer db.Close()
					buckets[i], err = db.CreateBucket(ctx, kv.Config{Bucket: "B"})
					require.NoError(t, err)
				}
				links[0].LoseResponses()
				time.Sleep(time.Minute)
				links[0].Restore()
				time.Sleep(time.Minute)

				var editors sync.WaitGroup
				for i := range 4 {
					editors.Go(func() {
						_, err := buckets[i%2].Edit(ctx, "n", func(old kv.Entry) ([]byte, error) {
							return fmt.Appendf(nil, "%sx", old.Value), nil
						})
						assert.NoError(t, err)
					})
				}
				editors.Wait()
				time.Sleep(time.Minute)
				for _, b := range buckets {
					e, err := b.Get(ctx, "n")
					require.NoError(t, err)
					require.Equal(t, "xxxx", string(e.Value))
				}
				took := timeOf(func() { require.NoError(t, links[0].JetStream().Conn().FlushWithContext(withMinute(t))) })
				require.Equal(t, 2*latency, took, "the new connection has the latency too")
			})
		})
	}
}

func withMinute(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}
