package lease_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/natskvtest"
)

var pairs = flag.Bool("pairs", false, "explore all pairs of faults")

var lostMessages = map[string]faults.Fault{"request": faults.LoseRequest, "answer": faults.LoseAnswer, "late": faults.SendLate}

// during applies a fault to all calls from now on, for a time.
func during(d time.Duration, f faults.Fault) faults.Fault {
	end := time.Now().Add(d)
	return func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		if c.Method != "Event" && time.Now().Before(end) {
			return f(ctx, c, do)
		}
		return do(ctx)
	}
}

// when applies a fault to all calls while a flag is set.
func when(active *atomic.Bool, f faults.Fault) faults.Fault {
	return func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		if c.Method != "Event" && active.Load() {
			return f(ctx, c, do)
		}
		return do(ctx)
	}
}

func requireHolder(t *testing.T, b jetstream.KeyValue, want string) {
	t.Helper()
	holder, err := lease.Holder(t.Context(), b, "k")
	require.NoError(t, err)
	require.Equal(t, want, holder)
}

// The client applies no timeout of its own if the context has a deadline.
func TestEachRequestIsRetried(t *testing.T) {
	type acquire func(context.Context, jetstream.KeyValue, string, lease.Options) (*lease.Lease, error)
	for function, acquire := range map[string]acquire{"Acquire": lease.Acquire, "TryAcquire": lease.TryAcquire} {
		for _, method := range []string{"Get", "Status", "Create", "Delete"} {
			for name, fault := range lostMessages {
				t.Run(fmt.Sprint(function, "/", method, "/", name), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
						ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
						defer cancel()
						began := time.Now()
						l, err := acquire(ctx, faults.Wrap(b, faults.Nth(1, method, fault)), "k", lease.Options{Holder: "ann", TTL: time.Hour})
						require.NoError(t, err)
						requireHolder(t, b, "ann")
						require.NoError(t, l.Release(ctx))
						requireHolder(t, b, "")
						require.LessOrEqual(t, time.Since(began), 5*time.Second)
					})
				})
			}
		}
	}
}

func TestUnansweredOptionalRequests(t *testing.T) {
	for _, method := range []string{"Watch", "Status"} {
		t.Run(method, func(t *testing.T) {
			bubble(t, func(t *testing.T, b jetstream.KeyValue) {
				ann, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
				require.NoError(t, err)
				released := time.Now().Add(time.Minute)
				release := releaseAfter(t, time.Minute, ann)
				bob, err := lease.Acquire(t.Context(), faults.Wrap(b, faults.Each(method, faults.LoseRequest)), "k", lease.Options{})
				require.NoError(t, err)
				require.Less(t, time.Since(released), time.Second)
				require.NoError(t, <-release)
				require.NoError(t, bob.Release(t.Context()))
			})
		})
	}
}

// Without the status, the bucket would remove the key of a valid lease.
func TestLostStatusDoesNotSkipTheCheckOfTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{TTL: time.Second})
		b = faults.Wrap(b, faults.Nth(1, "Status", faults.LoseAnswer))
		_, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		require.ErrorContains(t, err, "removes keys after 1s")
	})
}

func TestCandidateOutlastsAnOutage(t *testing.T) {
	for name, fault := range map[string]faults.Fault{
		"timeouts":      faults.LoseRequest,
		"no responders": faults.Fail(nats.ErrNoResponders),
		"no leader":     faults.Fail(&jetstream.APIError{Code: 503, ErrorCode: 10008, Description: "JetStream system temporarily unavailable"}),
		"unknown error": faults.Fail(errors.New("unknown")),
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b jetstream.KeyValue) {
				var log bytes.Buffer
				options := lease.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))}
				l, err := lease.Acquire(t.Context(), faults.Wrap(b, during(time.Hour, fault)), "k", options)
				require.NoError(t, err)
				require.NoError(t, l.Release(t.Context()))
				require.Contains(t, log.String(), `level=WARN msg="lease: request failed" bucket=leases key=k error=`)
			})
		})
	}
}

// A cluster rejects a write with this code while another write of the key is being replicated.
func TestWriteInFlightIsAConflict(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		inFlight := &jetstream.APIError{Code: 400, ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant}
		b = faults.Wrap(b, faults.Nth(1, "Create", faults.Fail(inFlight)), faults.Nth(1, "Update", faults.Fail(inFlight)))
		l, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
		require.NoError(t, err)
		time.Sleep(time.Minute)
		require.NoError(t, l.Release(t.Context()))
	})
}

func TestTryAcquireGivesUpDuringAnOutage(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		began := time.Now()
		_, err := lease.TryAcquire(t.Context(), faults.Wrap(b, during(time.Hour, faults.LoseRequest)), "k", lease.Options{})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.LessOrEqual(t, time.Since(began), 20*time.Second)
	})
}

func TestEachOtherHolderIsLoggedOnce(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		ann, err := lease.Acquire(t.Context(), b, "k", lease.Options{Holder: "ann"})
		require.NoError(t, err)
		release := releaseAfter(t, time.Minute, ann)
		var log bytes.Buffer
		bob, err := lease.Acquire(t.Context(), b, "k", lease.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		require.NoError(t, err)
		require.NoError(t, <-release)
		require.NoError(t, bob.Release(t.Context()))
		require.Regexp(t, `^\S+ level=INFO msg="lease: held by another candidate" bucket=leases key=k holder=ann\n$`, log.String())
	})
}

// The latency begins suddenly, while the timeouts are still short.
func TestSlowLinkCostsNoLease(t *testing.T) {
	for _, ttl := range []time.Duration{time.Second, 15 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			link := natskvtest.NewLink(t, nil)
			b, err := link.JetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
			require.NoError(t, err)
			l, err := lease.Acquire(t.Context(), b, "k", lease.Options{TTL: ttl})
			require.NoError(t, err)
			link.SetLatency(ttl * 3 / 20)
			time.Sleep(100 * ttl)
			require.NoError(t, l.Context().Err(), ttl)
			link.SetLatency(0)
			require.NoError(t, l.Release(t.Context()))
		})
	}
}

// A lagging server of a cluster can report that the key does not exist yet.
func TestStaleNotFoundCostsNoLease(t *testing.T) {
	for name, fault := range lostMessages {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b jetstream.KeyValue) {
				stale := faults.Fail(jetstream.ErrKeyNotFound)
				b = faults.Wrap(b, faults.Nth(1, "Update", fault), faults.Nth(2, "Get", stale), faults.Nth(2, "Get", stale))
				l, err := lease.Acquire(t.Context(), b, "k", lease.Options{})
				require.NoError(t, err)
				time.Sleep(time.Minute)
				require.NoError(t, l.Release(t.Context()))
			})
		})
	}
}

// Only the time of sending counts, so a holder never outlasts what other candidates assume.
func TestExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cut atomic.Bool
		b := natskvtest.Bucket(t, jetstream.KeyValueConfig{})
		began := time.Now()
		l, err := lease.Acquire(t.Context(), faults.Wrap(b, when(&cut, faults.LoseRequest), faults.Nth(1, "Update", faults.LoseAnswer)), "k", lease.Options{})
		require.NoError(t, err)
		require.Equal(t, 15*time.Second, l.Expires().Sub(began))
		time.Sleep(9 * time.Second) // the renewal at 5s has been recognized
		cut.Store(true)
		<-l.Lost()
		require.Equal(t, 20*time.Second, time.Since(began))
		require.Equal(t, 20*time.Second, l.Expires().Sub(began))
	})
}

func TestPermanentErrorsAreReturned(t *testing.T) {
	type setup struct {
		config jetstream.KeyValueConfig
		harm   func(t *testing.T, db *kv.DB, dir string) *kv.DB
		want   string
	}
	for name, test := range map[string]setup{
		"value limit": {config: jetstream.KeyValueConfig{MaxValueSize: 16}, want: "exceeds maximum"},
		"full bucket": {config: jetstream.KeyValueConfig{MaxBytes: 16}, want: "the bucket is full"},
		"read-only": {want: "read-only", harm: func(t *testing.T, db *kv.DB, dir string) *kv.DB {
			require.NoError(t, db.Close())
			db, err := kv.OpenReadOnly(dir)
			require.NoError(t, err)
			return db
		}},
	} {
		for _, connected := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/connected=", connected), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					dir := t.TempDir()
					db, err := kv.Open(dir)
					require.NoError(t, err)
					test.config.Bucket = "leases"
					_, err = natskv.New(db).CreateKeyValue(t.Context(), test.config)
					require.NoError(t, err)
					if test.harm != nil {
						db = test.harm(t, db, dir)
					}
					t.Cleanup(func() { require.NoError(t, db.Close()) })
					b, err := manager(t, db, connected).KeyValue(t.Context(), "leases")
					require.NoError(t, err)

					ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
					defer cancel()
					err = lease.Lead(ctx, b, "k", lease.Options{}, func(context.Context, uint64) error { return nil })
					require.ErrorContains(t, err, test.want)
					require.NoError(t, ctx.Err())
				})
			})
		}
	}
}

func manager(t *testing.T, db *kv.DB, connected bool) jetstream.KeyValueManager {
	if !connected {
		return natskv.New(db)
	}
	js, err := jetstream.New(natskvtest.Connect(t, db))
	require.NoError(t, err)
	return js
}

func TestDeletedBucketStopsEveryCall(t *testing.T) {
	for _, connected := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			js := manager(t, kv.New(), connected)
			b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "leases"})
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var errs [3]error
			var callers sync.WaitGroup
			for i := range 2 { // a leader and a candidate
				callers.Go(func() {
					errs[i] = lease.Lead(ctx, b, "k", lease.Options{}, func(ctx context.Context, _ uint64) error {
						<-ctx.Done()
						return nil
					})
				})
			}
			callers.Go(func() {
				for _, err := range lease.Holders(ctx, b, "k") {
					errs[2] = err
				}
			})
			time.Sleep(time.Second)
			require.NoError(t, js.DeleteKeyValue(ctx, "leases"))
			callers.Wait()
			for _, err := range errs {
				require.ErrorIs(t, err, jetstream.ErrBucketNotFound)
			}
			require.NoError(t, ctx.Err())
		})
	}
}

func TestLeadReturnsTheErrorOfTheWorkDuringShutdown(t *testing.T) {
	failed := errors.New("failed")
	shutDown := func(workErr error) error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return lease.Lead(ctx, natskvtest.Bucket(t, jetstream.KeyValueConfig{}), "k", lease.Options{}, func(context.Context, uint64) error {
			cancel()
			return workErr
		})
	}
	require.Equal(t, context.Canceled, shutDown(nil))
	require.Equal(t, context.Canceled, shutDown(context.Canceled))
	for _, err := range []error{shutDown(failed), shutDown(errors.Join(context.Canceled, failed))} {
		require.ErrorIs(t, err, failed)
		require.ErrorIs(t, err, context.Canceled)
	}
}

func TestFailedReleaseDoesNotFailLead(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		b = faults.Wrap(b, faults.Each("Delete", faults.LoseRequest))
		require.NoError(t, lease.Lead(t.Context(), b, "k", lease.Options{}, func(context.Context, uint64) error { return nil }))
	})
}

// No fault may make a call fail, let two candidates overlap, or leave the key behind. A pause of two
// TTLs costs the lease; every other fault must not.
func TestEveryFaultAtEveryCall(t *testing.T) {
	if testing.Short() {
		testsize.SkipUnlessFull(t)
	}
	const ttl = 15 * time.Second
	for name, options := range map[string]explore.Options{
		"short pauses":    {Pause: time.Second},
		"long pauses":     {Pause: 2 * ttl},
		"markers expire":  {Pause: 2 * ttl, Bucket: jetstream.KeyValueConfig{LimitMarkerTTL: time.Second}},
		"all keys expire": {Bucket: jetstream.KeyValueConfig{TTL: ttl}},
		"pairs of faults": {Pause: 2 * ttl, Pairs: true},
	} {
		t.Run(name, func(t *testing.T) {
			if options.Pairs && !*pairs {
				t.Skip("needs -pairs")
			}
			options.Limit = time.Hour
			explore.Explore(t, options, func(t *explore.T) { testCompleteTerms(t, ttl, options.Pause == time.Second) })
		})
	}
}

func testCompleteTerms(t *explore.T, ttl time.Duration, keepsLease bool) {
	// The message has no error, because explore would excuse an injected one.
	check := func(ok bool, message string, err error) {
		if !ok {
			t.Log(err)
			t.Fatal(message)
		}
	}
	var working atomic.Int32
	var fence lease.Fence
	var candidates sync.WaitGroup
	for _, name := range []string{"ann", "bob"} {
		candidates.Go(func() {
			l, err := lease.Acquire(t.Context(), t.Client(name), "k", lease.Options{Holder: name, TTL: ttl})
			check(err == nil, "Acquire fails", err)
			check(working.Add(1) == 1, "two work at the same time", nil)
			check(fence.Accept(l.Token()), "the newest holder is rejected", nil)
			select {
			case <-time.After(ttl + time.Second):
			case <-l.Lost():
			}
			working.Add(-1)
			err = l.Release(t.Context())
			check(err == nil || !keepsLease, "the lease is lost, or Release fails", err)
		})
	}
	candidates.Wait()
	if keepsLease {
		holder, err := lease.Holder(t.Context(), t.Bucket(), "k")
		check(err == nil && holder == "", "the key remains", err)
	}
}
