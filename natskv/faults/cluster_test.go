package faults_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

func clusterBucket(t *testing.T, js jetstream.JetStream, opts ...natskv.ClusterOption) (*kv.DB, *kv.Bucket) {
	db, err := natskv.OpenCluster(t.Context(), js, opts...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "b", History: 5})
	require.NoError(t, err)
	return db, b
}

// onCluster runs a test with two databases of one bucket. Only the first has faults.
func onCluster(t *testing.T, test func(t *testing.T, faulty, other *kv.Bucket), with ...faults.Fault) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.JetStream(t)
		_, other := clusterBucket(t, js, natskv.FreshReads())
		_, faulty := clusterBucket(t, faults.JetStream(js, with...))
		test(t, faulty, other)
	})
}

func errorOf[T any](_ T, err error) error { return err }

func lastError[T any](seq func(func(T, error) bool)) (err error) {
	for _, err = range seq {
	}
	return err
}

// A clusterCall is a call with what a Recorder shows of it.
type clusterCall struct {
	recorded string
	call     func() error
}

func clusterCalls(ctx context.Context, b *kv.Bucket) []clusterCall {
	header := kv.Headers(map[string][]string{"Author": {"ann"}})
	edit := func(kv.Entry) ([]byte, error) { return []byte("4"), nil }
	return []clusterCall{
		{"Put a=1", func() error { return errorOf(b.PutString(ctx, "a", "1", header)) }},
		{"Create b=2", func() error { return errorOf(b.Create(ctx, "b", []byte("2"))) }},
		{"Update a=3 (revision 1)", func() error { return errorOf(b.Update(ctx, "a", []byte("3"), 1)) }},
		{"Commit a=4", func() error { return errorOf(b.Edit(ctx, "a", edit, header)) }},
		{"Commit c b", func() error { return errorOf(b.Apply(ctx, kv.PutOp("c", nil), kv.DeleteOp("b"))) }},
		{"Commit a", func() error {
			return errorOf(b.Transact(ctx, func(tx *kv.Tx) error { return errorOf(tx.Get("a")) }))
		}},
		{"Get a", func() error { return errorOf(b.Get(ctx, "a")) }},
		{"Get b", func() error { return errorOf(b.Newest(ctx, "b")) }},
		{"GetRevision a (revision 1)", func() error { return errorOf(b.GetRevision(ctx, "a", 1)) }},
		{"GetRevision a (revision 2)", func() error { return errorOf(b.GetAt(ctx, "a", 2)) }},
		{"History a", func() error { return errorOf(b.History(ctx, "a")) }},
		{"Keys >", func() error { return lastError(b.Keys(ctx, ">")) }},
		{"Keys *", func() error { return lastError(b.Entries(ctx, "*")) }},
		{"Keys a", func() error { return lastError(b.EntriesAt(ctx, "a", 2)) }},
		{"Keys c", func() error { return errorOf(b.ChangesSince(ctx, "c", 2)) }},
		{"Watch a", func() error { return errorOf(b.Watch(ctx, "a")) }},
		{"Status", func() error { return errorOf(b.Status(ctx)) }},
		{"Put a", func() error { return errorOf(b.Revert(ctx, "a", 1)) }},
		{"Delete a", func() error { return errorOf(b.Delete(ctx, "a")) }},
		{"Purge b", func() error { return errorOf(b.Purge(ctx, "b")) }},
		{"Purge c", func() error { return errorOf(b.Erase(ctx, "c", 100)) }},
		{"PurgeDeletes", func() error { return b.PurgeDeletes(ctx, 0) }},
	}
}

func TestClusterCallsAreRecordedOnce(t *testing.T) {
	var recorder faults.Recorder
	withoutEvents := func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		if c.Method == "Event" {
			return do(ctx)
		}
		return recorder.Record(ctx, c, do)
	}
	onCluster(t, func(t *testing.T, b, _ *kv.Bucket) {
		var want []string
		for _, c := range clusterCalls(t.Context(), b) {
			require.NoError(t, c.call(), c.recorded)
			want = append(want, c.recorded)
		}
		time.Sleep(time.Minute)
		require.Equal(t, want, recorder.Calls())
	}, withoutEvents)
}

func TestEveryClusterCallCanFail(t *testing.T) {
	own := errors.New("own error")
	onCluster(t, func(t *testing.T, b, other *kv.Bucket) {
		for _, c := range clusterCalls(t.Context(), b) {
			require.ErrorIs(t, c.call(), own, c.recorded)
		}
		status, err := other.Status(t.Context())
		require.NoError(t, err)
		require.Zero(t, status.Newest)
	}, faults.Each("", faults.Fail(own)))
}

func TestClusterErrorsAreThoseOfACluster(t *testing.T) {
	writes := map[string]func(context.Context, *kv.Bucket) error{
		"Create k": func(ctx context.Context, b *kv.Bucket) error { return errorOf(b.Create(ctx, "k", nil)) },
		"Commit k": func(ctx context.Context, b *kv.Bucket) error {
			return errorOf(b.Apply(ctx, kv.PutOp("first", nil), kv.PutOp("k", nil)))
		},
		"Commit *": func(ctx context.Context, b *kv.Bucket) error {
			return errorOf(b.Edit(ctx, "k", func(kv.Entry) ([]byte, error) { return nil, nil }))
		},
	}
	for name, c := range map[string]struct {
		fault   faults.Fault
		want    error
		applied bool
	}{
		"LoseAnswer":  {faults.LoseAnswer, kv.ErrOutcomeUnknown, true},
		"LoseRequest": {faults.LoseRequest, kv.ErrOutcomeUnknown, false},
		"SendLate":    {faults.SendLate, kv.ErrOutcomeUnknown, true},
		"long Delay":  {faults.Delay(time.Minute), kv.ErrOutcomeUnknown, true},
		"short Delay": {faults.Delay(time.Second), nil, true},
		"Close":       {faults.Close, kv.ErrNotWritten, false},
		"own timeout": {faults.Fail(context.DeadlineExceeded), context.DeadlineExceeded, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := natskvtest.JetStream(t)
				_, other := clusterBucket(t, js, natskv.FreshReads())
				for calls, write := range writes {
					db, b := clusterBucket(t, faults.JetStream(js, faults.Each(calls, c.fault)))
					err := write(t.Context(), b)
					require.ErrorIs(t, err, c.want, calls)
					if c.want == kv.ErrOutcomeUnknown {
						require.NotErrorIs(t, err, context.DeadlineExceeded, "that would mean that nothing was written")
						require.EqualValues(t, 1, db.Metrics().UnknownOutcomes)
					}
					require.Equal(t, c.applied, errorOf(other.Get(t.Context(), "k")) == nil, calls)
					require.NoError(t, errorOf(other.Delete(t.Context(), "k")))
				}
			})
		})
	}
}

func TestClusterReadsTimeOut(t *testing.T) {
	onCluster(t, func(t *testing.T, b, _ *kv.Bucket) {
		ctx := t.Context()
		require.NoError(t, errorOf(b.Put(ctx, "k", nil)))
		require.Equal(t, context.DeadlineExceeded, errorOf(b.Get(ctx, "k")))
		require.Equal(t, context.DeadlineExceeded, errorOf(b.Watch(ctx, "k")))
		require.Equal(t, nats.ErrConnectionClosed, errorOf(b.History(ctx, "k")))
		status, err := b.Status(ctx)
		require.NoError(t, err)
		require.Zero(t, status.Watchers)

		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		require.Equal(t, context.DeadlineExceeded, lastError(b.Entries(ctx, ">")))
	}, faults.Each("Get", faults.LoseAnswer), faults.Each("Watch", faults.LoseAnswer), faults.Each("History", faults.Close),
		faults.Each("ListKeys", faults.Truncate))
}

func TestDelayedEventMakesCacheStale(t *testing.T) {
	onCluster(t, func(t *testing.T, b, other *kv.Bucket) {
		ctx := t.Context()
		value := func() string {
			synctest.Wait()
			e, err := b.Get(ctx, "k")
			require.NoError(t, err)
			return string(e.Value)
		}
		require.NoError(t, errorOf(other.PutString(ctx, "k", "old")))
		require.NoError(t, errorOf(other.PutString(ctx, "k", "new")))
		require.NoError(t, errorOf(other.PutString(ctx, "later", "1")))
		time.Sleep(5*time.Minute - time.Second)
		require.Equal(t, "old", value())
		require.ErrorIs(t, errorOf(b.Get(ctx, "later")), kv.ErrKeyNotFound)
		require.ErrorIs(t, errorOf(b.Update(ctx, "k", nil, 1)), kv.ErrRevisionMismatch)
		time.Sleep(time.Minute)
		require.Equal(t, "new", value())
		require.NoError(t, errorOf(b.Get(ctx, "later")))
	}, faults.Nth(2, "Event k", faults.Delay(5*time.Minute)))
}

func TestCloseDoesNotWaitForDelayedEvent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := natskvtest.JetStream(t)
		_, other := clusterBucket(t, js)
		db, _ := clusterBucket(t, faults.JetStream(js, faults.Each("Event", faults.Delay(time.Hour))))
		require.NoError(t, errorOf(other.Put(t.Context(), "k", nil)))
		synctest.Wait()
		began := time.Now()
		require.NoError(t, db.Close())
		require.Less(t, time.Since(began), time.Minute)
	})
}

func TestCacheLosesNoEntry(t *testing.T) {
	drop := func(context.Context, *faults.Call, func(context.Context) error) error { return nil }
	onCluster(t, func(t *testing.T, b, other *kv.Bucket) {
		w, err := b.Watch(t.Context(), ">", kv.UpdatesOnly())
		require.NoError(t, err)
		for i := range 3 {
			require.NoError(t, errorOf(other.Put(t.Context(), fmt.Sprint(i), nil)))
			e, err := w.Next(t.Context())
			require.NoError(t, err)
			require.Equal(t, fmt.Sprint(i), e.Key)
		}
	}, faults.Nth(1, "Event 0", faults.Close), faults.Nth(1, "Event 2", drop))
}

func TestCompetingWriteRetriesTransaction(t *testing.T) {
	var rival *kv.Bucket
	compete := faults.Before(func() { assert.NoError(t, errorOf(rival.PutString(context.Background(), "k", "rival"))) })
	annotate := func(ctx context.Context, _ *faults.Call, do func(context.Context) error) error {
		if err := do(ctx); err != nil {
			return fmt.Errorf("annotated: %w", err)
		}
		return nil
	}
	onCluster(t, func(t *testing.T, b, other *kv.Bucket) {
		rival = other
		var seen []string
		_, err := b.Edit(t.Context(), "k", func(old kv.Entry) ([]byte, error) {
			seen = append(seen, string(old.Value))
			return nil, nil
		})
		require.NoError(t, err)
		require.Equal(t, []string{"", "rival"}, seen)
	}, annotate, faults.Nth(1, "Commit k", compete))
}

func TestFaultReplacesClusterEntry(t *testing.T) {
	type changed struct{ jetstream.KeyValueEntry }
	replace := func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
		err := do(ctx)
		c.Result = changed{c.Result.(jetstream.KeyValueEntry)}
		return err
	}
	onCluster(t, func(t *testing.T, b, _ *kv.Bucket) {
		require.NoError(t, errorOf(b.PutString(t.Context(), "k", "v")))
		e, err := b.Get(t.Context(), "k")
		require.NoError(t, err)
		require.Equal(t, kv.Entry{Bucket: "b", Key: "k", Value: []byte("v"), Size: 1, Revision: 1, Created: e.Created, Operation: kv.Put}, e)
	}, faults.Each("Get", replace))
}

func TestClusterFindsFaultsThroughWrappers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outer, inner faults.Recorder
		js := faults.JetStream(natskvtest.JetStream(t), faults.Each("Put", inner.Record))
		js = faults.JetStream(struct{ jetstream.JetStream }{js}, faults.Each("Put", outer.Record), faults.Nth(1, "Put", faults.Close))
		_, b := clusterBucket(t, struct{ jetstream.JetStream }{js}, natskv.ClusterCache(t.TempDir()))
		require.Error(t, errorOf(b.Put(t.Context(), "a", nil)))
		require.NoError(t, errorOf(b.Put(t.Context(), "b", nil)))
		require.Equal(t, []string{"Put a", "Put b"}, outer.Calls())
		require.Equal(t, []string{"Put b"}, inner.Calls())
	})
}

func TestCommitWithoutRequestMeetsNoFault(t *testing.T) {
	onCluster(t, func(t *testing.T, b, _ *kv.Bucket) {
		ctx := t.Context()
		own := errors.New("own error")
		require.NoError(t, errorOf(b.Apply(ctx)))
		require.ErrorIs(t, errorOf(b.RevertAll(ctx, ">", 0)), kv.ErrInvalidOption)
		require.ErrorIs(t, errorOf(b.Transact(ctx, func(*kv.Tx) error { return own })), own)
		require.ErrorIs(t, errorOf(b.Apply(ctx, kv.PutOp("a b", nil))), kv.ErrInvalidKey)
		require.ErrorIs(t, errorOf(b.Put(ctx, "k", nil, kv.KeyTTL(-1))), kv.ErrInvalidOption)
		require.ErrorIs(t, errorOf(b.Apply(ctx, kv.PutOp("k", nil))), kv.ErrOutcomeUnknown)
	}, faults.Nth(1, "Commit", faults.LoseAnswer), faults.Each("Put", faults.LoseAnswer))
}

func TestCommitIsSelectedByAKeyThatItReads(t *testing.T) {
	onCluster(t, func(t *testing.T, b, _ *kv.Bucket) {
		order := func(reads string) error {
			return errorOf(b.Transact(t.Context(), func(tx *kv.Tx) error {
				_, _ = tx.Get(reads)
				return tx.PutString("order", "1")
			}))
		}
		require.NoError(t, order("price"))
		require.ErrorIs(t, order("stock"), kv.ErrNotWritten)
	}, faults.Each("Commit stock", faults.Fail(kv.ErrNotWritten)))
}
