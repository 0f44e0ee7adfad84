package manual

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
)

func createCounters(t *testing.T, db *kv.DB) *kv.Bucket {
	ctx := t.Context()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "limits", TTL: time.Minute})
	require.NoError(t, err)
	return b
}

func TestRateLimitResetsAMinuteAfterTheFirstRequest(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), createCounters(t, db)
		require.NoError(t, recipes.Admit(ctx, b, "::1", 2))
		time.Sleep(50 * time.Second)
		require.NoError(t, recipes.Admit(ctx, b, "::1", 2))
		require.ErrorIs(t, recipes.Admit(ctx, b, "::1", 2), recipes.ErrTooManyRequests)
		require.NoError(t, recipes.Admit(ctx, b, "another user", 2))
		time.Sleep(11 * time.Second)
		require.NoError(t, recipes.Admit(ctx, b, "::1", 2))
	})
}

func TestRateLimitResetsAfterAWriteWithoutATTL(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), createCounters(t, db)
		require.NoError(t, recipes.Admit(ctx, b, "ann", 1))
		time.Sleep(30 * time.Second)
		put(t, b, "requests.ann", "0") // as an operator does
		time.Sleep(30 * time.Second)
		require.NoError(t, recipes.Admit(ctx, b, "ann", 1))
		require.ErrorIs(t, recipes.Admit(ctx, b, "ann", 1), recipes.ErrTooManyRequests)
		time.Sleep(31 * time.Second)
		require.NoError(t, recipes.Admit(ctx, b, "ann", 1))
	})
}

func TestRateLimitCountsConcurrentRequests(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := createCounters(t, db)
		var admitted atomic.Int32
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() {
				if err := recipes.Admit(t.Context(), b, "user", 3); err != nil {
					assert.ErrorIs(t, err, recipes.ErrTooManyRequests)
					return
				}
				admitted.Add(1)
			})
		}
		requests.Wait()
		require.EqualValues(t, 3, admitted.Load())
	})
}

func TestRateLimitRejectsAFloodFromTheCache(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		b := createCounters(t, openCluster(t, js))
		require.NoError(t, recipes.Admit(t.Context(), b, "user", 1))
		synctest.Wait()
		sent := js.Conn().Stats().OutMsgs
		for range 200 {
			require.ErrorIs(t, recipes.Admit(t.Context(), b, "user", 1), recipes.ErrTooManyRequests)
		}
		require.Equal(t, sent, js.Conn().Stats().OutMsgs)
	})
}
