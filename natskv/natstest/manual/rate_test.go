package manual

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
)

var errTooManyRequests = errors.New("too many requests")

func createCounters(t *testing.T, db *kv.DB) *kv.Bucket {
	ctx := t.Context()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "limits", TTL: time.Minute})
	require.NoError(t, err)
	return b
}

// admit counts a request. Each admitted request is a write, so if the counters need not survive a
// restart or be shared, keep them in memory. On a cluster, Edit alone would confirm each rejection
// at the server, one round trip after the other. Get needs none, unless the database has
// FreshReads.
func admit(ctx context.Context, b *kv.Bucket, user string, perMinute int) error {
	key := textkey.Join("requests", user)
	cached, _ := b.Get(ctx, key) // after an error, Edit decides
	if n, _ := strconv.Atoi(string(cached.Value)); n >= perMinute {
		return errTooManyRequests
	}
	_, err := b.Edit(ctx, key, func(old kv.Entry) ([]byte, error) {
		n, _ := strconv.Atoi(string(old.Value)) // 0 in a new window
		if n >= perMinute {
			return nil, errTooManyRequests // Edit writes nothing, and returns this error
		}
		return strconv.AppendInt(nil, int64(n+1), 10), nil
	}, kv.KeyTTL(time.Minute), kv.KeepTTL())
	return err
}

func TestRateLimitResetsAMinuteAfterTheFirstRequest(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), createCounters(t, db)
		require.NoError(t, admit(ctx, b, "::1", 2))
		time.Sleep(50 * time.Second)
		require.NoError(t, admit(ctx, b, "::1", 2))
		require.ErrorIs(t, admit(ctx, b, "::1", 2), errTooManyRequests)
		require.NoError(t, admit(ctx, b, "another user", 2))
		time.Sleep(11 * time.Second)
		require.NoError(t, admit(ctx, b, "::1", 2))
	})
}

func TestRateLimitResetsAfterAWriteWithoutATTL(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), createCounters(t, db)
		require.NoError(t, admit(ctx, b, "ann", 1))
		time.Sleep(30 * time.Second)
		put(t, b, "requests.ann", "0") // as an operator does
		time.Sleep(30 * time.Second)
		require.NoError(t, admit(ctx, b, "ann", 1))
		require.ErrorIs(t, admit(ctx, b, "ann", 1), errTooManyRequests)
		time.Sleep(31 * time.Second)
		require.NoError(t, admit(ctx, b, "ann", 1))
	})
}

func TestRateLimitCountsConcurrentRequests(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := createCounters(t, db)
		var admitted atomic.Int32
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() {
				if err := admit(t.Context(), b, "user", 3); err != nil {
					assert.ErrorIs(t, err, errTooManyRequests)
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
		require.NoError(t, admit(t.Context(), b, "user", 1))
		synctest.Wait()
		sent := js.Conn().Stats().OutMsgs
		for range 200 {
			require.ErrorIs(t, admit(t.Context(), b, "user", 1), errTooManyRequests)
		}
		require.Equal(t, sent, js.Conn().Stats().OutMsgs)
	})
}
