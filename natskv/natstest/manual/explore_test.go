package manual

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/examples/recipes"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/typed"
)

// process returns the bucket "b" of one process of an exploration.
func process(t *explore.T, name string) *kv.Bucket {
	db, err := natskv.OpenCluster(t.Context(), t.JetStream(name))
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	b, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "b", History: 5})
	require.NoError(t, err)
	return b
}

// inTwoProcesses calls f for two processes at the same time.
func inTwoProcesses(t *explore.T, f func(name string, b *kv.Bucket)) {
	var both sync.WaitGroup
	for _, name := range []string{"ann", "bob"} {
		b := process(t, name)
		both.Go(func() { f(name, b) })
	}
	both.Wait()
}

// outcome returns the keys and values of a pattern, as a new process finds them.
func outcome(t *explore.T, pattern string) map[string]string {
	found := map[string]string{}
	for e, err := range process(t, "auditor").Entries(t.Context(), pattern) {
		require.NoError(t, err)
		found[e.Key] = string(e.Value)
	}
	return found
}

func TestExploreQueue(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute, Pause: 2 * time.Minute}, func(t *explore.T) {
		ctx := t.Context()
		require.NoError(t, errOf(typed.New[recipes.Job](process(t, "producer")).Create(ctx, "job.1", recipes.Job{})))
		var finished sync.Map
		inTwoProcesses(t, func(name string, b *kv.Bucket) {
			q := recipes.NewQueue(b)
			j, err := q.Take(ctx)
			if errors.Is(err, recipes.ErrIdle) {
				return
			}
			require.NoError(t, err)
			err = q.Done(ctx, j)
			if errors.Is(err, kv.ErrRevisionMismatch) {
				return
			}
			require.NoError(t, err)
			_, twice := finished.LoadOrStore(j.Key, name)
			assert.False(t, twice, "two workers have finished the job")
		})
		if !t.Failed() {
			assert.Empty(t, outcome(t, "job.*"))
		}
	})
}

func TestExploreIndex(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute}, func(t *explore.T) {
		inTwoProcesses(t, func(name string, b *kv.Bucket) {
			_ = recipes.NewDirectory(b).Save(t.Context(), name, recipes.Person{Address: "shared"}) // the index must hold after any error
		})
		found := outcome(t, ">")
		require.Len(t, found, 2)
		assert.Contains(t, found, "person."+found[recipes.ByAddress("shared")])
	})
}

func TestExploreSequence(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute}, func(t *explore.T) {
		inTwoProcesses(t, func(name string, b *kv.Bucket) { _ = recipes.PlaceOrder(t.Context(), b, name) })
		found := outcome(t, ">")
		orders := len(found) - 1
		assert.Equal(t, fmt.Sprint(orders), found["orders"])
		assert.Contains(t, found, fmt.Sprintf("order.%08d", orders))
		assert.NotEqual(t, found["order.00000001"], found["order.00000002"])
	})
}

func TestExploreAuditTrail(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute}, func(t *explore.T) {
		ctx := t.Context()
		job, operator := process(t, "job"), process(t, "operator")
		require.NoError(t, errOf(job.PutString(ctx, "setting.limit", "100", recipes.By("ann"))))
		require.NoError(t, errOf(job.PutString(ctx, "setting.limit", "0", recipes.By("job"))))
		require.NoError(t, recipes.RevertSettings(ctx, operator, 1, "eve"))
		assert.Equal(t, map[string]string{"setting.limit": "100"}, outcome(t, "setting.>"))
	})
}

// A holder can be paused, so only the tokens order the holders.
func TestExploreLock(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute, Pause: 30 * time.Second}, func(t *explore.T) {
		var tokens sync.Map
		var candidates sync.WaitGroup
		for _, name := range []string{"ann", "bob"} {
			db, err := natskv.OpenCluster(t.Context(), t.JetStream(name))
			require.NoError(t, err)
			t.Cleanup(func() { assert.NoError(t, db.Close()) })
			require.NoError(t, errOf(db.EnsureBucket(t.Context(), kv.Config{Bucket: "locks"})))
			candidates.Go(func() {
				require.NoError(t, withLock(t.Context(), db, func(_ context.Context, token uint64) error {
					_, twice := tokens.LoadOrStore(token, name)
					assert.False(t, twice, "two holders have the same token")
					time.Sleep(time.Second)
					return nil
				}))
			})
		}
		candidates.Wait()
	})
}

func serveURL(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	s := natskv.NewServer(kv.New())
	t.Cleanup(s.Close)
	go s.Serve(l)
	return "nats://" + l.Addr().String()
}

func TestCodeThatTakesAURL(t *testing.T) {
	first, err := nats.Connect(serveURL(t), nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer first.Close()
	second, err := nats.Connect(first.ConnectedUrl(), nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer second.Close()
	require.Equal(t, first.ConnectedServerId(), second.ConnectedServerId())
}

func TestLostAnswerOfAnOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := natskvtest.Cluster(t, faults.Nth(1, "Commit order.*", faults.LoseAnswer))
		b := bucket(t, db, kv.Config{})
		require.ErrorIs(t, recipes.PlaceOrder(t.Context(), b, "tea"), kv.ErrOutcomeUnknown)
		require.Equal(t, []string{"tea"}, values(t, b, "order.*"))
	})
}
