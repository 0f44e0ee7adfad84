package lease_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

// The values that the first release writes. Holders of all releases must exclude each other.
const (
	firstLeaseValue   = `{"holder":"old","ttl":10000000000,"id":"JBSWY3DPEHPK3PXPJBSWY3DPEH"}`
	firstCommandValue = "build-7.example.org 4711" // of "kv lock", in a key with a TTL
)

// requireExcluded checks that neither way to acquire the lease succeeds for a while.
func requireExcluded(t *testing.T, b jetstream.KeyValue, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	_, err := lease.Acquire(ctx, b, "k", lease.Options{})
	require.ErrorIs(t, err, context.DeadlineExceeded)
	_, err = lease.TryAcquire(t.Context(), b, "k", lease.Options{})
	require.ErrorIs(t, err, lease.ErrHeld)
}

func TestValueIsThatOfTheFirstRelease(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{Holder: "ann", TTL: 10 * time.Second})
		require.NoError(t, err)
		for range 2 { // also after a renewal
			e, err := b.Get(t.Context(), "k")
			require.NoError(t, err)
			require.Regexp(t, `^\{"holder":"ann","ttl":10000000000,"id":"[A-Z2-7]{26}"\}$`, string(e.Value()))
			time.Sleep(time.Minute)
		}
		require.NoError(t, l.Release(t.Context()))
	})
}

func TestHoldersOfTheFirstReleaseExclude(t *testing.T) {
	for _, test := range []struct {
		value, holder string
		opts          []jetstream.KVCreateOpt
	}{
		{firstLeaseValue, "old", nil},
		{firstCommandValue, firstCommandValue, []jetstream.KVCreateOpt{jetstream.KeyTTL(10 * time.Second)}},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := natskvtest.Bucket(t, jetstream.KeyValueConfig{LimitMarkerTTL: time.Second})
			_, err := b.Create(t.Context(), "k", []byte(test.value), test.opts...)
			require.NoError(t, err)
			requireHolder(t, b, test.holder)
			requireExcluded(t, b, 9*time.Second)

			crashed := time.Now()
			l, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
			require.NoError(t, err)
			require.LessOrEqual(t, time.Since(crashed), 11*time.Second)
			require.NoError(t, l.Release(t.Context()))
		})
	}
}

func TestLargestTTLExcludes(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{TTL: math.MaxInt64})
		require.NoError(t, err)
		requireExcluded(t, b, time.Minute)
		e, err := b.Get(t.Context(), "k")
		require.NoError(t, err)
		var value struct{ TTL time.Duration }
		require.NoError(t, json.Unmarshal(e.Value(), &value))
		require.Greater(t, value.TTL+value.TTL/10, value.TTL, "as the first release computes it")
		require.NoError(t, l.Release(t.Context()))

		_, err = b.PutString(t.Context(), "k", fmt.Sprintf(`{"holder":"old","ttl":%d,"id":"A"}`, int64(math.MaxInt64)))
		require.NoError(t, err)
		requireExcluded(t, b, time.Minute)
	})
}

// followHolders returns a function that returns the holders so far.
func followHolders(t *testing.T, b jetstream.KeyValue) func() []string {
	var mu sync.Mutex
	var seen []string
	var follower sync.WaitGroup
	t.Cleanup(follower.Wait)
	follower.Go(func() {
		for holder, err := range lease.Holders(t.Context(), b, "k") {
			if err != nil {
				holder = err.Error()
			}
			mu.Lock()
			seen = append(seen, holder)
			mu.Unlock()
		}
	})
	time.Sleep(10 * time.Second)
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return seen
	}
}

func TestHolderHoldersAndKeyAgree(t *testing.T) {
	type holder struct {
		*lease.Lease
		bucket jetstream.KeyValue
		cut    *atomic.Bool
	}
	endings := map[string]func(t *testing.T, h holder){
		"released": func(t *testing.T, h holder) { require.NoError(t, h.Release(t.Context())) },
		"deleted": func(t *testing.T, h holder) {
			require.NoError(t, h.bucket.Delete(t.Context(), "k"))
			require.NoError(t, h.Release(t.Context()))
		},
		"lost, then released": func(t *testing.T, h holder) {
			h.cut.Store(true)
			<-h.Lost()
			h.cut.Store(false)
			require.Equal(t, lease.ErrLost, h.Release(t.Context()))
		},
		"expired without a marker": func(t *testing.T, h holder) {
			h.cut.Store(true)
			time.Sleep(time.Minute)
		},
	}
	watchers := map[string]faults.Fault{
		"working":    faults.Each("Event", faults.Delay(0)),
		"lagging":    faults.Each("Event", faults.Delay(3*time.Second)),
		"closed":     faults.Nth(2, "Event", faults.Close),
		"unanswered": faults.Each("Watch", faults.LoseRequest),
	}
	for ending, end := range endings {
		for watcher, fault := range watchers {
			t.Run(ending+"/"+watcher, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := natskvtest.Bucket(t, jetstream.KeyValueConfig{TTL: time.Minute})
					holders := followHolders(t, faults.Wrap(b, fault))
					h := holder{bucket: b, cut: new(atomic.Bool)}
					var err error
					h.Lease, err = lease.Acquire(t.Context(), faults.Wrap(b, when(h.cut, faults.LoseRequest)), "k", lease.Options{Holder: "ann"})
					require.NoError(t, err)
					time.Sleep(11 * time.Second)
					end(t, h)

					_, err = b.Get(t.Context(), "k")
					require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
					requireHolder(t, b, "")
					time.Sleep(1100 * time.Millisecond)
					require.Equal(t, []string{"", "ann", ""}, holders())
					time.Sleep(time.Minute)
					require.Equal(t, []string{"", "ann", ""}, holders())
				})
			})
		}
	}
}

func TestReleaseKeepsTheHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{LimitMarkerTTL: time.Minute, History: 10})
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{Holder: "ann"})
		require.NoError(t, err)
		require.NoError(t, l.Release(t.Context()))
		time.Sleep(time.Hour)
		history, err := b.History(t.Context(), "k")
		require.NoError(t, err)
		require.Len(t, history, 2)
		require.Equal(t, jetstream.KeyValueDelete, history[1].Operation())
	})
}

func TestReleaseOfAChangedKeyIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		var log strings.Builder
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", firstLeaseValue)
		require.NoError(t, err)
		require.NoError(t, l.Release(t.Context()))
		require.Contains(t, log.String(), lease.ErrLost.Error())
		requireHolder(t, b, "old")
	})
}

func TestReleaseDoesNotWaitForADistantDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		cut := new(atomic.Bool)
		l, err := lease.Acquire(t.Context(), faults.Wrap(b, when(cut, faults.LoseRequest)), "k", lease.Options{TTL: time.Minute})
		require.NoError(t, err)
		cut.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		require.ErrorIs(t, l.Release(ctx), context.DeadlineExceeded)
		require.Equal(t, l.Expires(), time.Now())
	})
}

func TestReleasedLeasesLeaveNothing(t *testing.T) {
	for name, config := range map[string]jetstream.KeyValueConfig{
		"marker TTL": {LimitMarkerTTL: time.Minute},
		"bucket TTL": {TTL: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config.Bucket = "leases"
				b, err := natskvtest.JetStream(t).CreateKeyValue(t.Context(), config)
				require.NoError(t, err)
				for i := range 20 {
					key := fmt.Sprint("job.", i)
					first, err := lease.Acquire(t.Context(), b, key, lease.Options{})
					require.NoError(t, err)
					release := releaseAfter(t, 6*time.Second, first)
					second, err := lease.Acquire(t.Context(), b, key, lease.Options{})
					require.NoError(t, err)
					require.NoError(t, <-release)
					require.NoError(t, second.Release(t.Context()))
				}
				time.Sleep(time.Minute + time.Second)
				status, err := b.Status(t.Context())
				require.NoError(t, err)
				require.Zero(t, status.Values())
				require.Zero(t, status.(*jetstream.KeyValueBucketStatus).StreamInfo().State.Consumers)
			})
		})
	}
}
