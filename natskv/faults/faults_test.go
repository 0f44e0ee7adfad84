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
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// bubble calls f with a new bucket, in fake time.
func bubble(t *testing.T, f func(t *testing.T, b jetstream.KeyValue)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		defer db.Close()
		b, err := natskv.New(db).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5})
		require.NoError(t, err)
		f(t, b)
	})
}

func TestFaults(t *testing.T) {
	errFull := errors.New("the disk is full")
	for _, test := range []struct {
		name  string
		fault faults.Fault
		err   error
		took  time.Duration
		early string // the value soon after the call has begun
		value string // after the call
	}{
		{"Fail", faults.Fail(errFull), errFull, 0, "old", "old"},
		{"Close", faults.Close, nats.ErrConnectionClosed, 0, "old", "old"},
		{"LoseRequest", faults.LoseRequest, context.DeadlineExceeded, 5 * time.Second, "old", "old"},
		{"LoseAnswer", faults.LoseAnswer, context.DeadlineExceeded, 5 * time.Second, "new", "new"},
		{"SendLate", faults.SendLate, context.DeadlineExceeded, 5 * time.Second, "old", "new"},
		{"short Delay", faults.Delay(3 * time.Second), nil, 3 * time.Second, "new", "new"},
		{"long Delay", faults.Delay(time.Hour), context.DeadlineExceeded, 5 * time.Second, "new", "new"},
		{"Before", faults.Before(func() { time.Sleep(time.Hour) }), nil, time.Hour, "old", "new"},
	} {
		t.Run(test.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, b jetstream.KeyValue) {
				value := func() string {
					e, err := b.Get(t.Context(), "a")
					require.NoError(t, err)
					return string(e.Value())
				}
				_, err := b.PutString(t.Context(), "a", "old")
				require.NoError(t, err)
				early := make(chan string, 1)
				time.AfterFunc(time.Millisecond, func() { early <- value() })
				start := time.Now()
				_, err = faults.Wrap(b, test.fault).PutString(t.Context(), "a", "new")
				require.Equal(t, test.err, err) // as the client returns it, without a wrapper
				require.Equal(t, test.took, time.Since(start))
				require.Equal(t, test.value, value())
				require.Equal(t, test.early, <-early)
			})
		})
	}
}

func TestTimeoutIsTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		start := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := faults.Wrap(b, faults.LoseRequest).Get(ctx, "a")
		require.Equal(t, context.DeadlineExceeded, err)
		require.Equal(t, time.Minute, time.Since(start))
	})
}

func TestSelection(t *testing.T) {
	fail := faults.Fail(errors.New("x"))
	for _, test := range []struct {
		fault faults.Fault
		want  string // of Put a.1, Put b, Put a.2, Get a.1; x is a failure
	}{
		{fail, "xxxx"},
		{faults.Each("", fail), "xxxx"},
		{faults.Each("Put", fail), "xxx-"},
		{faults.Each("Put a.*", fail), "x-x-"},
		{faults.Each("Put >", fail), "xxx-"},
		{faults.Each("Put a.>", fail), "x-x-"},
		{faults.Each("Put a", fail), "----"},
		{faults.Each("Put a.*.*", fail), "----"},
		{faults.Nth(2, "", fail), "-x--"},
		{faults.Nth(2, "Put a.*", fail), "--x-"},
		{faults.Nth(1, "Get", fail), "---x"},
	} {
		bubble(t, func(t *testing.T, b jetstream.KeyValue) {
			_, err := b.PutString(t.Context(), "a.1", "")
			require.NoError(t, err)
			b = faults.Wrap(b, test.fault)
			have := ""
			add := func(err error) {
				if err != nil {
					have += "x"
				} else {
					have += "-"
				}
			}
			for _, key := range []string{"a.1", "b", "a.2"} {
				_, err := b.PutString(t.Context(), key, "")
				add(err)
			}
			_, err = b.Get(t.Context(), "a.1")
			add(err)
			require.Equal(t, test.want, have)
		})
	}
	require.PanicsWithValue(t, `faults: no method "PutString", only Get, GetRevision, Put, Create, Update, Delete, Purge, `+
		`Watch, Event, Keys, ListKeys, History, PurgeDeletes, Status, Commit`, func() { faults.Each("PutString", fail) })
}

func TestCallsAreRecorded(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		var calls faults.Recorder
		b, ctx := faults.Wrap(b, calls.Record), t.Context()
		w, err := b.WatchFiltered(ctx, []string{"a", "b.>"})
		require.NoError(t, err)
		require.Nil(t, <-w.Updates())
		revision, err := b.Create(ctx, "a", []byte("1"))
		require.NoError(t, err)
		require.Equal(t, uint64(1), revision)
		require.Equal(t, "a", (<-w.Updates()).Key())
		require.NoError(t, w.Stop())
		_, open := <-w.Updates()
		require.False(t, open)
		revision, err = b.Update(ctx, "a", []byte("2"), 1)
		require.NoError(t, err)
		require.Equal(t, uint64(2), revision)
		old, err := b.GetRevision(ctx, "a", 1)
		require.NoError(t, err)
		require.Equal(t, "1", string(old.Value()))
		keys, err := b.Keys(ctx)
		require.NoError(t, err)
		require.Equal(t, []string{"a"}, keys)
		lister, err := b.ListKeysFiltered(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, "a", <-lister.Keys())
		history, err := b.History(ctx, "a")
		require.NoError(t, err)
		require.Len(t, history, 2)
		status, err := b.Status(ctx)
		require.NoError(t, err)
		require.Equal(t, "b", status.Bucket())
		require.NoError(t, b.Delete(ctx, "a"))
		require.NoError(t, b.Purge(ctx, "a"))
		require.NoError(t, b.PurgeDeletes(ctx))
		_, err = b.Get(ctx, "a")
		require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
		require.Equal(t, []string{
			"Watch a b.>", "Event", "Create a=1", "Event a=1 (revision 1)", "Update a=2 (revision 1)", "GetRevision a (revision 1)",
			"Keys", "ListKeys a", "History a", "Status", "Delete a", "Purge a", "PurgeDeletes", "Get a",
		}, calls.Calls())
	})
}

func TestListingsAreTruncated(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		cut := faults.Wrap(b, faults.Truncate)
		for keys := range 5 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			lister, err := cut.ListKeys(ctx)
			require.NoError(t, err)
			n := 0
			for range lister.Keys() {
				n++
			}
			require.Equal(t, keys/2, n)
			all, err := cut.Keys(t.Context()) // without a deadline
			require.Len(t, all, keys)
			require.Equal(t, keys == 0, err != nil)
			_, err = b.PutString(t.Context(), fmt.Sprint(keys), "")
			require.NoError(t, err)
		}
		for _, method := range []func(ctx context.Context) (int, error){
			func(ctx context.Context) (int, error) {
				keys, err := cut.Keys(ctx)
				return len(keys), err
			},
			func(ctx context.Context) (int, error) {
				entries, err := cut.History(ctx, ">")
				return len(entries), err
			},
		} {
			start := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			n, err := method(ctx)
			require.NoError(t, err)
			require.Equal(t, 2, n)
			require.Equal(t, time.Second, time.Since(start))
		}
	})
}

func TestRivalGoesFirst(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		revision, err := b.PutString(t.Context(), "a", "1")
		require.NoError(t, err)
		ann := faults.Wrap(b, faults.Nth(1, "Update", faults.Before(func() {
			_, err := b.PutString(t.Context(), "a", "2")
			require.NoError(t, err)
		})))
		_, err = ann.Update(t.Context(), "a", []byte("3"), revision)
		require.ErrorIs(t, err, jetstream.ErrKeyExists)
	})
}

func TestWatcherIsClosed(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		w, err := faults.Wrap(b, faults.Nth(3, "Event", faults.Close)).WatchAll(t.Context())
		require.NoError(t, err)
		for i := range 3 {
			_, err := b.PutString(t.Context(), "a", fmt.Sprint(i))
			require.NoError(t, err)
		}
		require.Nil(t, <-w.Updates())
		require.Equal(t, "0", string((<-w.Updates()).Value()))
		_, open := <-w.Updates()
		require.False(t, open)
	})
}

// A fault can replace the result.
func TestFaultIsAnyFunction(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		stale := func(ctx context.Context, c *faults.Call, do func(context.Context) error) error {
			err := do(ctx)
			if c.Method == "Get" && err == nil {
				c.Result, err = b.GetRevision(ctx, c.Key, 1)
			}
			return err
		}
		for i := range 2 {
			_, err := b.PutString(t.Context(), "a", fmt.Sprint(i))
			require.NoError(t, err)
		}
		e, err := faults.Wrap(b, stale).Get(t.Context(), "a")
		require.NoError(t, err)
		require.Equal(t, "0", string(e.Value()))
	})
}

// A watcher can be stopped while an event is delayed, and a call whose context has ended sends nothing, not
// even late.
func TestFaultsEndEarly(t *testing.T) {
	bubble(t, func(t *testing.T, b jetstream.KeyValue) {
		f := faults.Wrap(b, faults.Each("Event", faults.Delay(time.Hour)), faults.Each("Put", faults.SendLate))
		w, err := f.WatchAll(t.Context())
		require.NoError(t, err)
		<-w.Updates()
		ended, end := context.WithCancel(t.Context())
		end()
		_, err = f.PutString(ended, "a", "1")
		require.Equal(t, context.Canceled, err)
		_, err = b.Get(t.Context(), "a")
		require.ErrorIs(t, err, jetstream.ErrKeyNotFound)
		_, err = b.PutString(t.Context(), "a", "1")
		require.NoError(t, err)
		synctest.Wait()
		require.NoError(t, w.Stop())
	})
}

// A call that is sent late ends at its deadline, whatever other faults it has.
func TestLateWithOtherFaults(t *testing.T) {
	for _, other := range []faults.Fault{faults.LoseAnswer, faults.LoseRequest, faults.Delay(time.Hour), faults.SendLate} {
		bubble(t, func(t *testing.T, b jetstream.KeyValue) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			start := time.Now()
			_, err := faults.Wrap(b, faults.SendLate, other).PutString(ctx, "a", "1")
			require.Error(t, err)
			require.Equal(t, time.Second, time.Since(start))
		})
	}
}

func TestBucketsOfJetStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		js := faults.JetStream(natskvtest.JetStream(t), faults.Nth(2, "Put", faults.LoseRequest))
		ctx, cfg := t.Context(), jetstream.KeyValueConfig{Bucket: "b"}
		created, err := js.CreateKeyValue(ctx, cfg)
		require.NoError(t, err)
		updated, err := js.CreateOrUpdateKeyValue(ctx, cfg)
		require.NoError(t, err)
		again, err := js.UpdateKeyValue(ctx, cfg)
		require.NoError(t, err)
		found, err := js.KeyValue(ctx, "b")
		require.NoError(t, err)
		for i, b := range []jetstream.KeyValue{created, updated, again, found} {
			_, err := b.PutString(ctx, "a", "1")
			require.Equal(t, i == 1, err != nil)
		}
		_, err = js.KeyValue(ctx, "none")
		require.ErrorIs(t, err, jetstream.ErrBucketNotFound)
	})
}
