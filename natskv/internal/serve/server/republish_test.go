package server_test

import (
	"fmt"
	"io"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func republishedBucket(t *testing.T, db *kv.DB) *kv.Bucket {
	newBucket(t, db, jetstream.KeyValueConfig{Bucket: "B", RePublish: &jetstream.RePublish{Source: "$KV.B.>", Destination: "x.>"}})
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	return b
}

// Package kv writes faster than a client reads. A subscriber in the process still receives
// everything, even if the total is more than its output buffer holds.
func TestRepublishBurstOfEngine(t *testing.T) {
	for _, size := range []struct{ writes, bytes int }{{20_000, 1}, {200, 1 << 20}} {
		synctest.Test(t, func(t *testing.T) {
			db := kv.New()
			nc, _ := connect(t, db)
			var previous []string
			sub, err := nc.Subscribe("x.>", func(m *nats.Msg) {
				previous = append(previous, m.Header.Get(jetstream.LastSequenceHeader))
			})
			require.NoError(t, err)
			require.NoError(t, sub.SetPendingLimits(-1, -1))
			synctest.Wait()
			b := republishedBucket(t, db)
			value := make([]byte, size.bytes)
			for range size.writes {
				_, err := b.Put(t.Context(), "k", value)
				require.NoError(t, err)
			}
			synctest.Wait()
			require.Len(t, previous, size.writes)
			for i, revision := range previous {
				require.Equal(t, strconv.Itoa(i), revision)
			}
		})
	}
}

// A subscriber that stops reading is disconnected, hardly delays writers, and sees the gap when it
// returns.
func TestRepublishToStalledSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		s := natskv.NewServer(db)
		defer s.Close()
		cut := make(chan error, 1)
		s.OnCut(func(_ string, reason error) { cut <- reason })
		stalled, err := s.InProcessConn()
		require.NoError(t, err)
		_, err = io.WriteString(stalled, "SUB x.> 1\r\n")
		require.NoError(t, err)
		synctest.Wait()

		const writes = 80
		b := republishedBucket(t, db)
		start := time.Now()
		value := make([]byte, 1<<20)
		for range writes {
			_, err := b.Put(t.Context(), "k", value)
			require.NoError(t, err)
		}
		require.LessOrEqual(t, time.Since(start), 100*time.Millisecond)
		require.ErrorContains(t, <-cut, "slow consumer")

		nc, err := s.Connect()
		require.NoError(t, err)
		defer nc.Close()
		changes := make(chan *nats.Msg, 1)
		_, err = nc.ChanSubscribe("x.>", changes)
		require.NoError(t, err)
		synctest.Wait()
		_, err = b.Put(t.Context(), "k", nil)
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(writes), (<-changes).Header.Get(jetstream.LastSequenceHeader))
	})
}

// Revisions that their own commit supersedes are republished too, with their values.
func TestRepublishRepeatedKeyOfCommit(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		nc, _ := connect(t, db)
		defer nc.Close()
		changes := make(chan *nats.Msg, 10)
		_, err := nc.ChanSubscribe("x.>", changes)
		require.NoError(t, err)
		synctest.Wait()
		b := republishedBucket(t, db)
		_, err = b.PutString(t.Context(), "k", "a")
		require.NoError(t, err)
		_, err = b.Apply(t.Context(), kv.PutOp("k", []byte("b")), kv.PutOp("l", []byte("c")), kv.PurgeOp("k"), kv.PutOp("k", []byte("d")))
		require.NoError(t, err)
		synctest.Wait()
		var got []string
		for range len(changes) {
			m := <-changes
			got = append(got, fmt.Sprintf("%s=%s after %s", m.Subject, m.Data, m.Header.Get(jetstream.LastSequenceHeader)))
		}
		require.Equal(t, []string{"x.k=a after 0", "x.k=b after 1", "x.l=c after 0", "x.k= after 2", "x.k=d after 4"}, got)
	})
}
