package lease_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

// counting counts the requests of a bucket, and delays their responses by a round trip.
func counting(requests *atomic.Int32) faults.Fault {
	return func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		if c.Method == "Event" {
			return do(ctx)
		}
		requests.Add(1)
		return faults.Delay(roundTrip)(ctx, c, do)
	}
}

// standBy calls Acquire in the background, and returns once the candidate waits.
func standBy(t *testing.T, b jetstream.KeyValue) <-chan *lease.Lease {
	result := make(chan *lease.Lease, 1)
	go func() {
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		assert.NoError(t, err)
		result <- l
	}()
	time.Sleep(time.Second)
	return result
}

// putHolder writes the record of a holder that has missed some releases.
func putHolder(t *testing.T, b jetstream.KeyValue, missed int) {
	_, err := b.PutString(t.Context(), "k", fmt.Sprintf(`{"holder":"other","ttl":10000000000,"id":"A+%03d"}`, missed))
	require.NoError(t, err)
}

func TestStandbyTakesReleasedKeyWithOneRequest(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ann, err := lease.Acquire(t.Context(), b, "k", lease.Options{TTL: 3 * time.Second})
		require.NoError(t, err)
		var requests atomic.Int32
		standby := standBy(t, faults.Wrap(b, counting(&requests)))
		requests.Store(0)
		time.Sleep(8500 * time.Millisecond) // renewals cause no reads; the marker is no open race
		released := time.Now()
		require.NoError(t, ann.Release(t.Context()))
		bob := <-standby
		require.EqualValues(t, 1, requests.Load())
		require.Equal(t, roundTrip, time.Since(released))
		require.NoError(t, bob.Release(t.Context()))
	})
}

// A read and the Create of a deleted key take four round trips. The holder's record suggests a long
// line, which has since left. The repetitions cover both kinds of markers.
func TestSingleStandbyLosesNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
		for range 20 {
			putHolder(t, b, 999)
			standby := standBy(t, faults.Wrap(b, counting(new(atomic.Int32))))
			released := time.Now()
			require.NoError(t, b.Delete(t.Context(), "k"))
			l := <-standby
			require.LessOrEqual(t, time.Since(released), 4*roundTrip)
			require.NoError(t, l.Release(t.Context()))
		}
	})
}

func TestWaiterYieldsToOneThatHasWaitedLonger(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
		var requests atomic.Int32
		putHolder(t, b, 2)
		first := standBy(t, faults.Wrap(b, counting(new(atomic.Int32))))
		require.NoError(t, b.Delete(t.Context(), "k"))
		putHolder(t, b, 1) // during the pause of the first waiter
		second := standBy(t, faults.Wrap(b, counting(&requests)))
		requests.Store(0)
		require.NoError(t, b.Delete(t.Context(), "k"))
		l := <-first
		time.Sleep(time.Second)
		require.Zero(t, requests.Load())
		require.NoError(t, l.Release(t.Context()))
		require.NoError(t, (<-second).Release(t.Context()))
	})
}

// The holder crashes after a renewal that the waiter has only watched.
func TestWatchedRenewalRestartsTheTTL(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		putHolder(t, b, 50)
		standby := standBy(t, b)
		putHolder(t, b, 50)
		crashed := time.Now()
		l := <-standby
		require.Equal(t, 11*time.Second, time.Since(crashed))
		require.NoError(t, l.Release(t.Context()))
	})
}

func TestLateMarkerDoesNotFreeTheKey(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ann, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		require.NoError(t, err)
		standby := standBy(t, faults.Wrap(b, faults.Each("Event", faults.Delay(time.Second))))
		require.NoError(t, ann.Release(t.Context()))
		bob, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.Empty(t, standby)
		require.NoError(t, bob.Release(t.Context()))
		require.NoError(t, (<-standby).Release(t.Context()))
	})
}

// The ID in the write of such a waiter differs from that of its first attempt.
func TestWaiterRecognizesItsWriteAfterMissedReleases(t *testing.T) {
	for name, fault := range lostMessages {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
				putHolder(t, b, 0)
				overtake := faults.Before(sync.OnceFunc(func() { putHolder(t, b, 1) }))
				standby := standBy(t, faults.Wrap(b, faults.Expect(t, faults.Nth(2, "Update", fault), faults.Each("Update", overtake))))
				require.NoError(t, b.Delete(t.Context(), "k"))
				time.Sleep(time.Second)
				released := time.Now()
				require.NoError(t, b.Delete(t.Context(), "k"))
				l := <-standby
				require.Equal(t, 5*time.Second, time.Since(released), "the timeout of one request")
				e, err := b.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Regexp(t, `"id":"[A-Z2-7]{22}\+001"`, string(e.Value()))
				require.NoError(t, l.Release(t.Context()))
			})
		})
	}
}

// The lease in the new bucket has the revision of the marker in the old one.
func TestLateMarkerOfADeletedBucketDoesNotFreeTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, js, config := t.Context(), natskvtest.JetStream(t), jetstream.KeyValueConfig{Bucket: "b"}
		b, err := js.CreateKeyValue(ctx, config)
		require.NoError(t, err)
		putHolder(t, b, 0)
		standby := standBy(t, faults.Wrap(b, faults.Each("Event", faults.Delay(time.Second))))
		require.NoError(t, b.Delete(ctx, "k"))
		time.Sleep(roundTrip)

		require.NoError(t, js.DeleteKeyValue(ctx, "b"))
		b, err = js.CreateKeyValue(ctx, config)
		require.NoError(t, err)
		_, err = b.Put(ctx, "other", nil)
		require.NoError(t, err)
		bob, err := lease.Acquire(ctx, b, "k", lease.Options{})
		require.NoError(t, err)
		time.Sleep(3 * time.Second)
		require.Empty(t, standby)
		require.NoError(t, bob.Release(ctx))
		require.NoError(t, (<-standby).Release(ctx))
		time.Sleep(time.Minute) // the delayed events arrive
	})
}

func TestOneSlowResponseDoesNotDelayAStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
		putHolder(t, b, 15)
		slow := faults.Expect(t, faults.Nth(2, "Get", faults.Delay(300*time.Millisecond)))
		standby := standBy(t, faults.Wrap(b, slow, counting(new(atomic.Int32))))
		released := time.Now()
		require.NoError(t, b.Delete(t.Context(), "k"))
		l := <-standby
		require.LessOrEqual(t, time.Since(released), 4*roundTrip)
		require.NoError(t, l.Release(t.Context()))
	})
}
