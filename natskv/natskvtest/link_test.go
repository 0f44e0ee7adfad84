package natskvtest_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// A lost request is never written, and a write whose response is lost is written once.
func TestLink(t *testing.T) {
	for name, c := range map[string]struct {
		lose func(*natskvtest.Link)
		next uint64
	}{
		"requests":  {(*natskvtest.Link).LoseRequests, 1},
		"responses": {(*natskvtest.Link).LoseResponses, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := natskvtest.NewLink(t, nil)
				b, err := link.JetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)

				c.lose(link)
				_, err = b.PutString(t.Context(), "k", "lost")
				require.ErrorIs(t, err, context.DeadlineExceeded)
				time.Sleep(10 * time.Minute) // the client gives up its connection, and fails to reconnect
				link.Restore()
				time.Sleep(time.Second)

				revision, err := b.PutString(t.Context(), "k", "v")
				require.NoError(t, err)
				require.Equal(t, c.next, revision)
				c.lose(link) // the test may finish during a loss
				time.Sleep(10 * time.Minute)
			})
		})
	}
}

func TestLinkSurvivesAWeekWithAnOutageEachDay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), kv.New()
		defer server.Close()
		var links [2]*natskvtest.Link
		var buckets [2]*kv.Bucket
		for i := range links {
			links[i] = natskvtest.NewLink(t, server, nats.PingInterval(5*time.Second))
			db, err := natskv.OpenCluster(ctx, links[i].JetStream())
			require.NoError(t, err)
			defer db.Close()
			buckets[i], err = db.CreateBucket(ctx, kv.Config{Bucket: "jobs"})
			require.NoError(t, err)
		}
		length := testsize.Pick(time.Hour, day) // a day takes seconds, for its heartbeats
		for n := range 7 {
			cut, other := n%2, 1-n%2
			if n%3 == 0 {
				links[cut].LoseRequests()
			} else {
				links[cut].LoseResponses()
			}
			time.Sleep(length / 2)
			_, err := buckets[other].PutString(ctx, "day", strconv.Itoa(n))
			require.NoError(t, err)
			links[cut].Restore()
			time.Sleep(length / 2)

			e, err := buckets[cut].Get(ctx, "day")
			require.NoError(t, err)
			require.Equal(t, strconv.Itoa(n), string(e.Value))
			_, err = buckets[cut].Update(ctx, "day", nil, e.Revision)
			require.NoError(t, err)
		}
	})
}

// Each outage begins at the moment of the reconnect that ends the previous one.
func TestLinkCanFailDuringItsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := natskvtest.NewLink(t, nil, nats.ReconnectWait(time.Second))
		nc := link.JetStream().Conn()
		for range 20 {
			link.LoseResponses()
			time.Sleep(time.Millisecond)
			require.NoError(t, nc.Publish("subject", nil)) // takes the mutex of the client
			link.Restore()
			time.Sleep(time.Second)
		}
		synctest.Wait()
		require.True(t, nc.IsConnected())
	})
}

func TestLinkCountsFailedReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := natskvtest.NewLink(t, nil, nats.PingInterval(time.Second), nats.Timeout(2*time.Second), nats.MaxReconnects(10))
		link.LoseResponses()
		time.Sleep(15 * time.Second)
		require.True(t, link.JetStream().Conn().IsReconnecting())
		time.Sleep(15 * time.Second)
		require.True(t, link.JetStream().Conn().IsClosed())
	})
}

func TestLinkGivesUpOnlyWithMaxReconnects(t *testing.T) {
	for name, c := range map[string]struct {
		opts   []nats.Option
		closed time.Duration // 0 for never
	}{
		"default":         {},
		"60 attempts":     {[]nats.Option{nats.MaxReconnects(60)}, 8 * time.Minute},
		"with a wait":     {[]nats.Option{nats.MaxReconnects(60), nats.ReconnectWait(2 * time.Second)}, 10 * time.Minute},
		"with a timeout":  {[]nats.Option{nats.MaxReconnects(60), nats.Timeout(time.Minute)}, 66 * time.Minute},
		"no reconnecting": {[]nats.Option{nats.NoReconnect()}, 6 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link, far, _ := linkedBucket(t, c.opts...)
				w, err := far.WatchAll(t.Context(), jetstream.UpdatesOnly())
				require.NoError(t, err)
				link.LoseRequests()
				began := time.Now()
				select {
				case _, isOpen := <-w.Updates():
					require.False(t, isOpen)
					require.InDelta(t, c.closed.Seconds(), time.Since(began).Seconds(), 1)
				case <-time.After(2 * time.Hour):
				}
				link.Restore()
				time.Sleep(time.Minute)
				require.Equal(t, c.closed > 0, link.JetStream().Conn().IsClosed())
			})
		})
	}
}
