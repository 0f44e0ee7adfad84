package natskvtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// logOf runs a test to its end in a bubble. The test fails unless it resets p.hasFailed.
func logOf(t *testing.T, test func(*probe)) (log string) {
	synctest.Test(t, func(t *testing.T) {
		p := &probe{TB: t, hasFailed: true}
		test(p)
		p.finish()
		log = p.log.String()
	})
	return log
}

var jobs = jetstream.KeyValueConfig{Bucket: "jobs", LimitMarkerTTL: time.Minute}

func create(t testing.TB, js jetstream.JetStream, cfg jetstream.KeyValueConfig) jetstream.KeyValue {
	b, err := js.CreateKeyValue(t.Context(), cfg)
	require.NoError(t, err)
	return b
}

func connect(t testing.TB, db *kv.DB) jetstream.JetStream {
	js, err := jetstream.New(natskvtest.Connect(t, db))
	require.NoError(t, err)
	return js
}

var constructors = map[string]func(testing.TB) jetstream.KeyValue{
	"Bucket":    func(t testing.TB) jetstream.KeyValue { return natskvtest.Bucket(t, jobs) },
	"JetStream": func(t testing.TB) jetstream.KeyValue { return create(t, natskvtest.JetStream(t), jobs) },
	"Connect":   func(t testing.TB) jetstream.KeyValue { return create(t, connect(t, nil), jobs) },
	"NewLink":   func(t testing.TB) jetstream.KeyValue { return create(t, natskvtest.NewLink(t, nil).JetStream(), jobs) },
	"zero DB":   func(t testing.TB) jetstream.KeyValue { return create(t, connect(t, new(kv.DB)), jobs) },
}

func TestEachConstructorLogsTheSameTimeline(t *testing.T) {
	for name, open := range constructors {
		t.Run(name, func(t *testing.T) {
			test := func(p *probe) {
				ctx, ttl := p.Context(), jetstream.KeyTTL(30*time.Second)
				b := faults.Wrap(open(p), faults.Nth(1, "Create", faults.LoseAnswer))
				_, _ = b.Create(ctx, "claim", []byte("ann"), ttl)
				_, _ = b.Create(ctx, "claim", []byte("ann"), ttl)
				time.Sleep(time.Minute)
				_, _ = b.Create(ctx, "claim", []byte("bob"), ttl)
				_ = b.Purge(ctx, "claim", jetstream.LastRevision(1))
				_ = b.Delete(ctx, "claim")
				_, _ = b.Update(ctx, "claim", []byte("cat"), 0)
			}
			require.Equal(t, `timeline of bucket jobs:
   0.000s  fault LoseAnswer at Create claim=ann
   0.000s  put claim=ann: revision 1, TTL 30s
   5.000s  injected error for Create claim=ann: `+context.DeadlineExceeded.Error()+`
   5.000s  put claim=ann: rejected, the key already has revision 1
  30.000s  claim=ann expires: it was revision 1
  30.000s  limit marker for claim: revision 2
  65.000s  put claim=bob: revision 3, TTL 30s
  65.000s  purge claim: rejected, expected revision 1, but the newest is 3
  65.000s  delete claim: revision 4
  65.000s  put claim=cat: rejected, the key already has revision 4
bucket jobs keeps 1 revisions:
4 claim DELETE
`, logOf(t, test))
			require.Empty(t, logOf(t, func(p *probe) {
				test(p)
				p.hasFailed = false
			}))
		})
	}
}

func TestClusterLogsATimeline(t *testing.T) {
	var lost, exists error
	log := logOf(t, func(p *probe) {
		b := shopOf(p, faults.Nth(1, "Create", faults.LoseAnswer))
		_, lost = b.Create(p.Context(), "order", []byte("tea"))
		_, exists = b.Create(p.Context(), "order", []byte("tea"))
		_, _ = b.Apply(p.Context(), kv.DeleteOp("order"), kv.PutOp("done", []byte("1")))
	})
	require.Equal(t, `timeline of bucket shop:
   0.000s  fault LoseAnswer at Create order=tea
   0.000s  put order=tea: revision 1
   5.000s  injected error for Create order=tea: `+fmt.Sprint(lost)+`
   5.000s  the cache has rejected Create order=tea: `+fmt.Sprint(exists)+`
   5.000s  delete order: revision 2
   5.000s  put done=1: revision 3
bucket shop keeps 2 revisions:
2 order DELETE
3 done=1
`, log)
}

type unprintableError struct{ cause error }

func (e unprintableError) Error() string { return e.cause.Error() }

func TestInjectedErrorNeedsNoText(t *testing.T) {
	for _, stub := range []error{unprintableError{}, &net.OpError{Op: "read"}} {
		b := faults.Wrap(natskvtest.Bucket(t, jobs), faults.Fail(stub))
		_, err := b.Get(t.Context(), "a")
		require.ErrorIs(t, err, stub)
	}
}

func passOn(ctx context.Context, _ *faults.Call, do func(context.Context) error) error {
	return do(ctx)
}

func TestTimelineNamesFaults(t *testing.T) {
	var recorder faults.Recorder
	broken := errors.New("broken")
	for _, c := range []struct {
		fault faults.Fault
		want  string // the first line
	}{
		{faults.Fail(broken), "fault Fail at Put a=1"},
		{faults.Close, "fault Close at Put a=1"},
		{faults.LoseRequest, "fault LoseRequest at Put a=1"},
		{faults.SendLate, "fault SendLate at Put a=1"},
		{faults.Delay(time.Second), "fault Delay(1s) at Put a=1"},
		{faults.Each("Put", faults.Nth(1, "", faults.Before(func() {}))), "fault Before at Put a=1"},
		{faults.Each("Put", faults.Fail(broken)), "fault Fail at Put a=1"},
		{faults.Each("Put", passOn), "fault natskvtest_test.passOn at Put a=1"},
		{func(context.Context, *faults.Call, func(context.Context) error) error { return broken }, "injected error for Put a=1: broken"},
		{passOn, "put a=1: revision 1"},
		{faults.Truncate, "put a=1: revision 1"},
		{faults.Each("Put", recorder.Record), "put a=1: revision 1"},
	} {
		log := logOf(t, func(p *probe) {
			_, _ = faults.Wrap(natskvtest.Bucket(p, jobs), c.fault).PutString(p.Context(), "a", "1")
		})
		assert.Equal(t, "   0.000s  "+c.want, strings.Split(log, "\n")[1])
		assert.LessOrEqual(t, strings.Count(log, "fault "), 1, log)
	}
}

func TestTimelineShowsTheLossesOfALink(t *testing.T) {
	require.Equal(t, `timeline of bucket jobs:
   0.000s  a link begins to lose responses
   0.000s  put a=1: revision 1
   5.000s  a link is restored
bucket jobs keeps 1 revisions:
1 a=1
`, logOf(t, func(p *probe) {
		link := natskvtest.NewLink(p, nil)
		b := create(p, link.JetStream(), jobs)
		link.LoseResponses()
		_, _ = b.PutString(context.Background(), "a", "1")
		link.Restore()
		time.Sleep(time.Second)
	}))
}

func TestTimelineShowsWritesThatOnlyAServerRejects(t *testing.T) {
	log := logOf(t, func(p *probe) {
		_, err := natskvtest.Bucket(p, jetstream.KeyValueConfig{}).Create(p.Context(), "a", []byte("1"), jetstream.KeyTTL(time.Minute))
		require.Error(p, err)
	})
	require.Regexp(t, "rejected write of a=1: .*TTL", log)
}

func TestDatabaseOfTheCallerIsLoggedOnceForEachTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "b"})
		require.NoError(t, err)
		for revision := 2; revision <= 4; revision += 2 {
			_, _ = b.PutString(t.Context(), "a", "outside")
			p := &probe{TB: t, hasFailed: true}
			connect(p, db)
			connect(p, db)
			_, _ = b.PutString(t.Context(), "a", "inside")
			p.finish()
			const want = "timeline of bucket b:\n   0.000s  put a=inside: revision %d\nbucket b keeps 1 revisions:\n%[1]d a=inside\n"
			require.Equal(t, fmt.Sprintf(want, revision), p.log.String())
			time.Sleep(time.Second)
		}
	})
}

func TestTimelineTellsBucketsApartAndOutlastsTheDatabase(t *testing.T) {
	require.Equal(t, `timeline:
   0.000s  a: put key=1: revision 1
   0.000s  b: put key=1: revision 1
   0.000s  a: the bucket is created again
   0.000s  a: put key=1: revision 1
`, logOf(t, func(p *probe) {
		db := kv.New()
		defer db.Close()
		js := connect(p, db)
		for _, name := range []string{"a", "b", "a"} {
			_, _ = create(p, js, jetstream.KeyValueConfig{Bucket: name}).PutString(p.Context(), "key", "1")
			require.NoError(p, js.DeleteKeyValue(p.Context(), name))
		}
	}))
}

func TestTimelineOfConcurrentClientsHasEachWrite(t *testing.T) {
	const clients, rounds = 4, 5
	log := logOf(t, func(p *probe) {
		b := faults.Wrap(create(p, natskvtest.JetStream(p), jobs), faults.Expect(p, faults.Each("Create", nil)))
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for range rounds {
					key := fmt.Sprint("key", i)
					assert.NoError(p, b.Delete(p.Context(), key))
					_, err := b.Create(p.Context(), key, nil)
					assert.NoError(p, err)
				}
			})
		}
		all.Wait()
	})
	require.Equal(t, 2*clients*rounds, strings.Count(log, ": revision "))
	require.NotContains(t, log, "rejected", "the first attempts of nats.go to create a deleted key")
}

func TestExpectFailsWithATimeline(t *testing.T) {
	for name, open := range constructors {
		for calls, want := range map[string][]string{
			"Put claim.*":  nil,
			"Put claims.*": {`faults.Nth(1, "Put claims.*", ...) has selected no call; matching calls: 0; the calls were ["Put claim.1"]`},
		} {
			var failures *[]string
			log := logOf(t, func(p *probe) {
				p.hasFailed, failures = false, &p.failures
				b := faults.Wrap(open(p), faults.Expect(p, faults.Nth(1, calls, faults.LoseAnswer)))
				_, err := b.PutString(p.Context(), "claim.1", "ann")
				require.Equal(p, want == nil, errors.Is(err, context.DeadlineExceeded))
			})
			require.Equal(t, want, *failures, name)
			require.Equal(t, want != nil, strings.Contains(log, "put claim.1=ann: revision 1"), name)
		}
	}
}

func TestExpectCanBeNested(t *testing.T) {
	failures := failuresOf(t, func(p *probe) {
		used, unused := faults.Each("Put", nil), faults.Each("Delete", nil)
		_, err := shopOf(p, faults.Expect(p, used, unused), faults.Each("Put a", nil)).Put(p.Context(), "a", nil)
		require.NoError(p, err)
	})
	require.Len(t, failures, 1)
	require.Contains(t, failures[0], `faults.Each("Delete", ...)`)
}
