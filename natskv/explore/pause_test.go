package explore

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// testNaiveElection has a bug: a leader that is paused before a renewal still believes that it leads.
func testNaiveElection(t *T, open func(client string) jetstream.KeyValue) {
	var leaders atomic.Int32
	var nodes sync.WaitGroup
	for _, name := range []string{"ann", "bob"} {
		b := open(name)
		nodes.Go(func() {
			revision, err := b.Create(t.Context(), "leader", nil)
			for ; err != nil; revision, err = b.Create(t.Context(), "leader", nil) {
				time.Sleep(5 * time.Second)
			}
			if leaders.Add(1) > 1 {
				t.Error("two leaders")
			}
			time.Sleep(20 * time.Second)
			_, _ = b.Update(t.Context(), "leader", nil, revision)
			leaders.Add(-1)
		})
	}
	nodes.Wait()
}

func TestPauseOutlastsBucketsOfTheProgram(t *testing.T) {
	config := jetstream.KeyValueConfig{Bucket: "election", TTL: time.Minute}
	test := func(t *T) {
		testNaiveElection(t, func(client string) jetstream.KeyValue {
			b, err := t.JetStream(client).CreateOrUpdateKeyValue(t.Context(), config)
			require.NoError(t, err)
			return b
		})
	}
	story := Story(t, Options{Limit: time.Hour}, test)
	require.Contains(t, story, "two leaders")
	require.Contains(t, story, "is paused for 1m1s")
	require.Empty(t, Story(t, Options{Pause: time.Second, Limit: time.Hour}, test), "Pause takes precedence")
}

// A correct program passes although a bucket makes pauses last for a day.
func TestLongPauseIsNoFailure(t *testing.T) {
	e := newExplorer(t, Options{}, func(t *T) {
		_, err := t.Manager("ann").CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "sessions", TTL: 24 * time.Hour})
		require.NoError(t, err)
		_, err = t.Client("ann").Get(t.Context(), "a") // the pause is longer than a test may take
		require.Error(t, err)

		var done atomic.Bool
		defer done.Store(true)
		go func() {
			for !done.Load() { // the pause lasts for more calls than a test may make
				_, _ = t.Client("bob").Get(t.Context(), "b")
				time.Sleep(time.Second)
			}
		}()
		_, _ = t.Client("ann").Get(t.Context(), "c")
	})
	e.search()
	require.Empty(t, e.failures)
	require.Contains(t, e.summary(), "1 runs were cut short")
}

func TestStreamCallsWithoutStreams(t *testing.T) {
	Explore(t, Options{}, func(t *T) {
		_, err := t.JetStream("ann").CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS"})
		require.ErrorIs(t, err, errors.ErrUnsupported)
		_, err = t.JetStream("ann").ObjectStore(t.Context(), "files")
		require.ErrorContains(t, err, "Options.Streams")
	})
}
