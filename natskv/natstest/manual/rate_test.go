package manual

import (
	"net/http"
	"net/http/httptest"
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

// requestAs returns the status of a user's request.
func requestAs(t *testing.T, b *kv.Bucket, user string, perMinute int) int {
	succeed := http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
	handler := recipes.LimitRate(b, perMinute, func(*http.Request) string { return user }, succeed)
	response := httptest.NewRecorder()
	handler.ServeHTTP(response, httptest.NewRequestWithContext(t.Context(), "GET", "/", nil))
	return response.Code
}

func TestRateLimitResetsAMinuteAfterTheFirstRequest(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := createCounters(t, db)
		require.Equal(t, http.StatusOK, requestAs(t, b, "::1", 2))
		time.Sleep(50 * time.Second)
		require.Equal(t, http.StatusOK, requestAs(t, b, "::1", 2))
		require.Equal(t, http.StatusTooManyRequests, requestAs(t, b, "::1", 2))
		require.Equal(t, http.StatusOK, requestAs(t, b, "another user", 2))
		time.Sleep(11 * time.Second)
		require.Equal(t, http.StatusOK, requestAs(t, b, "::1", 2))
	})
}

func TestRateLimitResetsAfterAWriteWithoutATTL(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := createCounters(t, db)
		require.Equal(t, http.StatusOK, requestAs(t, b, "ann", 1))
		time.Sleep(30 * time.Second)
		put(t, b, "requests.ann", "0") // as an operator does
		time.Sleep(30 * time.Second)
		require.Equal(t, http.StatusOK, requestAs(t, b, "ann", 1))
		require.Equal(t, http.StatusTooManyRequests, requestAs(t, b, "ann", 1))
		time.Sleep(31 * time.Second)
		require.Equal(t, http.StatusOK, requestAs(t, b, "ann", 1))
	})
}

func TestRateLimitRejectsWhatItCannotCount(t *testing.T) {
	db := kv.New()
	b := createCounters(t, db)
	require.NoError(t, db.Close())
	require.Equal(t, http.StatusServiceUnavailable, requestAs(t, b, "ann", 1))
}

func TestRateLimitCountsConcurrentRequests(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := createCounters(t, db)
		var admitted atomic.Int32
		var requests sync.WaitGroup
		for range 10 {
			requests.Go(func() {
				if status := requestAs(t, b, "user", 3); status != http.StatusOK {
					assert.Equal(t, http.StatusTooManyRequests, status)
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
		require.Equal(t, http.StatusOK, requestAs(t, b, "user", 1))
		synctest.Wait()
		sent := js.Conn().Stats().OutMsgs
		for range 200 {
			require.Equal(t, http.StatusTooManyRequests, requestAs(t, b, "user", 1))
		}
		require.Equal(t, sent, js.Conn().Stats().OutMsgs)
	})
}
