package cluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/examples/cache"
	"github.com/revkv/kv/natskv/examples/lock"
	"github.com/revkv/kv/natskv/examples/presence"
	jobqueue "github.com/revkv/kv/natskv/examples/queue"
	injected "github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/lease"
	"github.com/revkv/kv/natskv/typed"
)

const (
	rivals   = 4
	contests = 5 // all but the first find a deleted key
)

// The packages and examples that take a jetstream.KeyValue work in a replicated bucket, which has an
// error of its own for a write that is concurrent with another.
func TestPackagesOnThreeReplicas(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 3)
	js, err := jetstream.New(c.js.Conn(), jetstream.WithDefaultTimeout(patience))
	require.NoError(t, err)
	for name, test := range map[string]func(*testing.T, replicated){
		"typed": contendEdit, "replica": contendReplica, "lease": contendLease, "lock": contendLock,
		"presence": contendPresence, "queue": contendQueue, "cache": invalidateCache, "copy": copyBothWays,
	} {
		t.Run(name, func(t *testing.T) {
			r := replicated{JetStream: js}
			eventually(t, func(ctx context.Context) (err error) {
				r.bucket, err = r.CreateOrUpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name})
				return err
			})
			eventually(t, func(ctx context.Context) error { return errorOf(r.bucket.Put(ctx, "ready", nil)) })
			eventually(t, func(ctx context.Context) error { return errorOf(r.bucket.Get(ctx, "ready")) })
			test(t, r)
		})
	}
}

// replicated creates buckets with three replicas, and holds that of a test.
type replicated struct {
	jetstream.JetStream
	bucket jetstream.KeyValue
}

func (r replicated) CreateOrUpdateKeyValue(ctx context.Context, cfg jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	cfg.Replicas = 3
	return r.JetStream.CreateOrUpdateKeyValue(ctx, cfg)
}

// contend calls try for all rivals at once, and returns how many have succeeded. The others must
// fail with the error lost.
func contend(t *testing.T, lost error, try func(rival string) error) int {
	var all sync.WaitGroup
	var winners atomic.Int32
	for i := range rivals {
		all.Go(func() {
			if err := try(strconv.Itoa(i)); err != nil {
				assert.ErrorIs(t, err, lost)
				return
			}
			winners.Add(1)
		})
	}
	all.Wait()
	return int(winners.Load())
}

// contendForKey lets the rivals compete for a key several times. All can lose, because Create may
// read the key from a replica that lacks its deletion.
func (r replicated) contendForKey(t *testing.T, key string, lost error, try func(rival string) error) {
	for range contests {
		winners := 0
		await(t, "a rival has won", func() bool {
			winners = contend(t, lost, try)
			return winners > 0
		})
		require.Equal(t, 1, winners)
		require.NoError(t, r.bucket.Delete(t.Context(), key))
	}
}

func contendEdit(t *testing.T, r replicated) {
	counters := typed.New[int](injected.Wrap(r.bucket))
	increment := func(old typed.Entry[int]) (int, error) { return old.Value + 1, nil }
	for range contests {
		require.Equal(t, rivals, contend(t, nil, func(string) error { return errorOf(counters.Edit(patient(t), "k", increment)) }))
		await(t, "all edits are counted", func() bool {
			e, err := counters.Get(t.Context(), "k")
			return err == nil && e.Value == rivals
		})
		require.NoError(t, counters.Delete(t.Context(), "k"))
	}
}

func contendReplica(t *testing.T, r replicated) {
	replica, err := natskv.OpenReplica(patient(t), kv.New(), r.JetStream, r.bucket.Bucket())
	require.NoError(t, err)
	defer replica.Close()
	r.contendForKey(t, "k", jetstream.ErrKeyExists, func(string) error {
		if _, err := replica.Create(patient(t), "k", nil); !errors.Is(err, natskv.ErrNotFollowed) {
			return err
		}
		return nil
	})
}

func contendLease(t *testing.T, r replicated) {
	var holders atomic.Int32
	contend(t, nil, func(string) error {
		l, err := lease.Acquire(patient(t), r.bucket, "k", lease.Options{TTL: time.Minute})
		if err != nil {
			return err
		}
		assert.EqualValues(t, 1, holders.Add(1))
		assert.NoError(t, errorOf(r.bucket.Put(t.Context(), "work", nil)))
		holders.Add(-1)
		return l.Release(patient(t))
	})
}

func contendLock(t *testing.T, r replicated) {
	require.NoError(t, r.bucket.Delete(t.Context(), "lock"))
	contend(t, nil, func(rival string) error {
		fence, err := lock.Lock(patient(t), r.bucket, rival)
		if err == nil {
			contend(t, nil, func(string) error { return lock.Unlock(t.Context(), r.bucket, fence) })
		}
		return err
	})
}

func contendPresence(t *testing.T, r replicated) {
	register, err := presence.Open(t.Context(), r, time.Hour)
	require.NoError(t, err)
	r.contendForKey(t, "node", presence.ErrTaken, func(rival string) error {
		node, err := register.Join(t.Context(), "node", rival)
		if err != nil {
			return err
		}
		return node.Beat(t.Context())
	})
}

func contendQueue(t *testing.T, r replicated) {
	errClaimed := errors.New("another worker has the job")
	for job := range contests {
		require.NoError(t, r.bucket.Delete(t.Context(), fmt.Sprint("claim.", job)))
		assert.Equal(t, 1, contend(t, errClaimed, func(rival string) error {
			claimed, err := jobqueue.Claim(patient(t), r.bucket, strconv.Itoa(job), rival)
			if err == nil && !claimed {
				return errClaimed
			}
			return err
		}))
	}
}

func invalidateCache(t *testing.T, r replicated) {
	var reads atomic.Int32
	rows := cache.New(func(string) string { return fmt.Sprint(reads.Add(1)) })
	go rows.Follow(t.Context(), r.bucket)
	var cached string
	await(t, "the row is cached", func() bool {
		cached = rows.Get("k")
		return rows.Get("k") == cached
	})
	require.NoError(t, errorOf(r.bucket.Put(t.Context(), "k", nil)))
	await(t, "the row is read again", func() bool { return rows.Get("k") != cached })
}

func copyBothWays(t *testing.T, r replicated) {
	const keys = 20
	source, err := natskv.New(kv.New()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "source"})
	require.NoError(t, err)
	target, err := r.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "target"})
	require.NoError(t, err)
	for i := range keys {
		require.NoError(t, errorOf(source.Put(t.Context(), strconv.Itoa(i), nil)))
	}
	require.NoError(t, errorOf(natskv.Copy(patient(t), target, source)))
	await(t, "all keys have returned", func() bool {
		back, err := natskv.New(kv.New()).CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "back"})
		require.NoError(t, err)
		require.NoError(t, errorOf(natskv.Copy(patient(t), back, target)))
		names, _ := back.Keys(t.Context())
		return len(names) == keys
	})
}
