package explore_test

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/explore"
)

// The bubble would panic if the watcher still waited for its heartbeats. Package natstest compares
// the watcher of a recreated bucket with a nats-server.
func TestRunMayEndWhileAWatcherHasNoBucket(t *testing.T) {
	explore.Explore(t, explore.Options{}, func(t *explore.T) {
		w, err := t.Client("ann").WatchAll(context.Background(), jetstream.UpdatesOnly())
		require.NoError(t, err)
		require.NoError(t, t.Manager("ann").DeleteKeyValue(t.Context(), t.Bucket().Bucket()))
		select {
		case <-w.Updates():
			t.Error("the watcher is not silent")
		case <-time.After(time.Second):
		}
	})
}

func TestWatcherKeepsItsOptions(t *testing.T) {
	for name, c := range map[string]struct {
		opts []jetstream.WatchOpt
		want []string
	}{
		"none":           {nil, []string{"a=2", "b="}},
		"IgnoreDeletes":  {[]jetstream.WatchOpt{jetstream.IgnoreDeletes()}, []string{"a=2"}},
		"IncludeHistory": {[]jetstream.WatchOpt{jetstream.IncludeHistory()}, []string{"a=1", "a=2", "b="}},
		"MetaOnly":       {[]jetstream.WatchOpt{jetstream.MetaOnly()}, []string{"a=", "b="}},
		"Resume":         {[]jetstream.WatchOpt{jetstream.ResumeFromRevision(3)}, []string{"b="}},
	} {
		t.Run(name, func(t *testing.T) {
			explore.Explore(t, explore.Options{Bucket: jetstream.KeyValueConfig{History: 2}}, func(t *explore.T) {
				for _, value := range []string{"1", "2"} {
					_, err := t.Bucket().PutString(t.Context(), "a", value)
					require.NoError(t, err)
				}
				require.NoError(t, t.Bucket().Delete(t.Context(), "b"))
				w, err := t.Client("ann").WatchAll(t.Context(), c.opts...)
				require.NoError(t, err)
				var got []string
				for e := <-w.Updates(); e != nil; e = <-w.Updates() {
					got = append(got, e.Key()+"="+string(e.Value()))
				}
				if !t.Faulty() {
					require.Equal(t, c.want, got)
					require.NoError(t, w.Stop())
				}
			})
		})
	}
}
