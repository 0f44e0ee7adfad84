package consumer_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/memstore"
)

// A statusCounter is a backend in memory that counts the Status calls of its buckets, each of which
// asks for the size of the log.
type statusCounter struct {
	store.Backend
	calls atomic.Int64
}

func (s *statusCounter) Create(name string, config []byte) (store.Log, error) {
	log, err := s.Backend.Create(name, config)
	if err != nil {
		return nil, err
	}
	return countingLog{log.(store.Volatile), &s.calls}, nil
}

type volatileLog = store.Volatile

type countingLog struct {
	volatileLog
	calls *atomic.Int64
}

func (l countingLog) Compact(context.Context) error { return nil }

func (l countingLog) Size() int64 {
	l.calls.Add(1)
	return 0
}

func nextMessage(t *testing.T, batch jetstream.MessageBatch, wantPending int) jetstream.Msg {
	t.Helper()
	m := <-batch.Messages()
	require.NotNil(t, m)
	metadata, err := m.Metadata()
	require.NoError(t, err)
	require.EqualValues(t, wantPending, metadata.NumPending)
	return m
}

func TestDeliveriesShareStatusCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys = 500
		backend := &statusCounter{Backend: memstore.New()}
		db, err := kv.OpenBackend(backend)
		require.NoError(t, err)
		b := createBucket(t, db, kv.Config{})
		for key := range keys {
			put(t, b, fmt.Sprint(key))
		}
		_, js := connect(t, db)
		c := configure(t, js, jetstream.ConsumerConfig{})

		backend.calls.Store(0)
		batch, err := c.Fetch(keys)
		require.NoError(t, err)
		for i := range keys {
			nextMessage(t, batch, keys-1-i)
		}
		require.Positive(t, backend.calls.Load())
		require.Less(t, backend.calls.Load(), int64(keys/20))
	})
}

// A delivery counts the writes that a client made before it asked for the delivery.
func TestPendingIncludesEarlierWrites(t *testing.T) {
	t.Run("request", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := kv.New()
			b := createBucket(t, db, kv.Config{})
			put(t, b, "a", "b", "c")
			_, js := connect(t, db)
			c := configure(t, js, jetstream.ConsumerConfig{})
			for round := range 20 {
				batch, err := c.Fetch(1)
				require.NoError(t, err)
				nextMessage(t, batch, 2+round)
				put(t, b, fmt.Sprint("x", round), fmt.Sprint("y", round))
			}
		})
	})
	t.Run("acknowledgement", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			db := kv.New()
			b := createBucket(t, db, kv.Config{})
			put(t, b, "a", "b", "c")
			_, js := connect(t, db)
			batch, err := configure(t, js, jetstream.ConsumerConfig{MaxAckPending: 1}).Fetch(20)
			require.NoError(t, err)
			for round := range 20 {
				m := nextMessage(t, batch, 2+round)
				put(t, b, fmt.Sprint("x", round), fmt.Sprint("y", round))
				require.NoError(t, m.Ack())
			}
		})
	})
}
