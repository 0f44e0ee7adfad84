package lease_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

func Example() {
	ctx := context.Background()
	js := natskv.New(kv.New()) // or jetstream.New with a connection to a cluster
	b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "leases"})
	if err != nil {
		log.Fatal(err)
	}
	l, err := lease.Acquire(ctx, b, "report", lease.Options{Holder: "node-1"})
	if err != nil {
		log.Fatal(err)
	}
	_, err = lease.TryAcquire(ctx, b, "report", lease.Options{Holder: "node-2"})
	fmt.Println(l.Token(), errors.Is(err, lease.ErrHeld))
	fmt.Println(l.Release(ctx))
	// Output:
	// 1 true
	// <nil>
}

// bubble runs a test on the interface and over a connection, in fake time.
func bubble(t *testing.T, test func(t *testing.T, b jetstream.KeyValue)) {
	for name, open := range map[string]func(t *testing.T) jetstream.KeyValueManager{
		"interface":  func(*testing.T) jetstream.KeyValueManager { return natskv.New(kv.New()) },
		"connection": func(t *testing.T) jetstream.KeyValueManager { return natskvtest.JetStream(t) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, err := open(t).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
				require.NoError(t, err)
				test(t, b)
			})
		})
	}
}

// releaseAfter releases a lease after a delay. The test must receive the result, because the next
// holder can acquire the lease, and end the test, before Release has received its response.
func releaseAfter(t *testing.T, delay time.Duration, l *lease.Lease) <-chan error {
	result := make(chan error, 1)
	time.AfterFunc(delay, func() { result <- l.Release(t.Context()) })
	return result
}

func TestHandover(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ctx := t.Context()
		ann, err := lease.Acquire(ctx, b, "k", lease.Options{Holder: "ann"})
		require.NoError(t, err)
		holder, err := lease.Holder(ctx, b, "k")
		require.NoError(t, err)
		require.Equal(t, "ann", holder)

		time.Sleep(time.Hour) // it is renewed
		require.NoError(t, ann.Context().Err())

		released := time.Now()
		release := releaseAfter(t, time.Minute, ann)
		bob, err := lease.Acquire(ctx, b, "k", lease.Options{Holder: "bob"})
		require.NoError(t, err)
		require.NoError(t, <-release)
		require.Equal(t, time.Minute, time.Since(released), "without a delay")
		require.Greater(t, bob.Token(), ann.Token())
		require.ErrorIs(t, context.Cause(ann.Context()), lease.ErrReleased)
		require.NoError(t, ann.Release(ctx), "a second time")
		require.NoError(t, bob.Release(ctx))
		holder, err = lease.Holder(ctx, b, "k")
		require.NoError(t, err)
		require.Empty(t, holder)
	})
}

// A holder that has crashed writes no more.
func TestCrashedHolder(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ctx := t.Context()
		ann, err := lease.Acquire(ctx, b, "k", lease.Options{TTL: 10 * time.Second})
		require.NoError(t, err)
		e, err := b.Get(ctx, "k")
		require.NoError(t, err)
		require.NoError(t, ann.Release(ctx))
		_, err = b.Put(ctx, "k", e.Value())
		require.NoError(t, err)

		start := time.Now()
		bob, err := lease.Acquire(ctx, b, "k", lease.Options{})
		require.NoError(t, err)
		require.Equal(t, 11*time.Second, time.Since(start))
		require.NoError(t, bob.Release(ctx))
	})
}

func TestLostLease(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ctx := t.Context()
		ann, err := lease.Acquire(ctx, b, "k", lease.Options{})
		require.NoError(t, err)
		require.NoError(t, b.Purge(ctx, "k"))
		<-ann.Lost()
		require.ErrorIs(t, context.Cause(ann.Context()), lease.ErrLost)
		require.ErrorIs(t, ann.Release(ctx), lease.ErrLost)
	})
}

func TestHolders(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var seen []string
		var last error
		var follower sync.WaitGroup
		follower.Go(func() {
			for holder, err := range lease.Holders(ctx, b, "k") {
				if last = err; err == nil {
					seen = append(seen, holder)
				}
			}
		})
		time.Sleep(time.Second)
		for _, name := range []string{"ann", "bob"} {
			l, err := lease.Acquire(ctx, b, "k", lease.Options{Holder: name})
			require.NoError(t, err)
			time.Sleep(time.Hour) // it is renewed
			require.NoError(t, l.Release(ctx))
			time.Sleep(time.Second)
		}
		cancel()
		follower.Wait()
		require.Equal(t, []string{"", "ann", "", "bob", ""}, seen)
		require.ErrorIs(t, last, context.Canceled)

		_, err := b.PutString(t.Context(), "other", "data")
		require.NoError(t, err)
		for _, err := range lease.Holders(t.Context(), b, "other") {
			require.ErrorContains(t, err, "no lease")
		}
	})
}

func TestLead(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ctx, stop := context.WithCancel(t.Context())
		terms := 0
		err := lease.Lead(ctx, b, "k", lease.Options{}, func(working context.Context, token uint64) error {
			if terms++; terms == 2 {
				stop()
			} else {
				require.NoError(t, b.Delete(ctx, "k"))
			}
			<-working.Done()
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, 2, terms)

		failed := errors.New("failed")
		err = lease.Lead(t.Context(), b, "k", lease.Options{}, func(context.Context, uint64) error { return failed })
		require.Equal(t, failed, err)
		holder, err := lease.Holder(t.Context(), b, "k")
		require.NoError(t, err)
		require.Empty(t, holder, "the lease is released")
	})
}

func TestInvalidOptions(t *testing.T) { synctest.Test(t, testInvalidOptions) }

func testInvalidOptions(t *testing.T) {
	js := natskv.New(kv.New())
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases", TTL: 5 * time.Second})
	require.NoError(t, err)
	_, err = lease.Acquire(t.Context(), b, "k", lease.Options{})
	require.ErrorContains(t, err, "removes keys after 5s")
	_, err = lease.Acquire(t.Context(), b, "k", lease.Options{TTL: time.Millisecond})
	require.ErrorContains(t, err, "minimum is 1s")
	_, err = lease.Acquire(t.Context(), b, "no key", lease.Options{TTL: time.Second})
	require.ErrorIs(t, err, jetstream.ErrInvalidKey)
	_, err = b.PutString(t.Context(), "other", "data")
	require.NoError(t, err)
	_, err = lease.TryAcquire(t.Context(), b, "other", lease.Options{TTL: time.Second})
	require.ErrorContains(t, err, "no lease")
}

// With any fault at any call, two never lead at the same time, and a receiver never accepts an older
// token after a newer one. An answer can take longer than the shorter TTL.
func TestOneLeaderWithFaults(t *testing.T) {
	for _, ttl := range []time.Duration{3 * time.Second, 10 * time.Second} {
		t.Run(ttl.String(), func(t *testing.T) {
			explore.Explore(t, explore.Options{Pause: 2 * ttl}, func(t *explore.T) { testOneLeader(t, ttl) })
		})
	}
}

func testOneLeader(t *explore.T, ttl time.Duration) {
	var leading atomic.Int32
	var fence lease.Fence
	var candidates sync.WaitGroup
	for _, name := range []string{"ann", "bob"} {
		candidates.Go(func() {
			l, err := lease.Acquire(t.Context(), t.Client(name), "leader", lease.Options{Holder: name, TTL: ttl})
			if err != nil {
				t.GiveUp(err)
			}
			if leading.Add(1) > 1 {
				t.Error("two lead at the same time")
			}
			if !fence.Accept(l.Token()) {
				t.Error("the newest leader is rejected")
			}
			select {
			case <-time.After(2 * ttl):
			case <-l.Lost():
			}
			leading.Add(-1)
			_ = l.Release(t.Context())
		})
	}
	candidates.Wait()
}

func TestFence(t *testing.T) {
	var fence lease.Fence
	var done []uint64
	for _, token := range []uint64{1, 7, 7, 1, 8} {
		err := fence.Do(token, func() error { done = append(done, token); return nil })
		require.Equal(t, token == 1 && len(done) > 1, errors.Is(err, lease.ErrLost))
	}
	require.Equal(t, []uint64{1, 7, 7, 8}, done)
	failed := errors.New("failed")
	require.Equal(t, failed, fence.Do(8, func() error { return failed }))
}
