package natskvtest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

const day = 24 * time.Hour

func memStats() (m runtime.MemStats) {
	runtime.ReadMemStats(&m)
	return m
}

func TestFakesForceNoCollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { natskvtest.JetStream(t) }) // an earlier test may have used the timers
	before := memStats().NumForcedGC
	synctest.Test(t, func(t *testing.T) {
		for _, open := range constructors {
			_, err := open(t).Put(t.Context(), "a", nil)
			require.NoError(t, err)
		}
		_, err := shopOf(t).Put(t.Context(), "a", nil)
		require.NoError(t, err)
	})
	require.Equal(t, before, memStats().NumForcedGC)
}

func TestIdleMonthIsFree(t *testing.T) {
	for name, cfg := range map[string]kv.Config{
		"plain":          {},
		"TTL":            {TTL: 10 * day},
		"limit markers":  {TTL: 10 * day, LimitMarkerTTL: day},
		"delete markers": {History: 5, DeleteMarkerTTL: day},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				db := natskvtest.Cluster(t, faults.Nth(1, "Event", faults.Close))
				cfg.Bucket = "b"
				b, err := db.CreateBucket(ctx, cfg)
				require.NoError(t, err)
				w, err := b.Watch(ctx, ">")
				require.NoError(t, err)
				defer w.Stop()
				_, err = b.Apply(ctx, kv.PutOp("kept", nil), kv.DeleteOp("again"), kv.DeleteOp("gone"))
				require.NoError(t, err)
				_, err = b.Put(ctx, "again", nil)
				require.NoError(t, err)
				_, err = b.Put(ctx, "own", nil, kv.KeyTTL(5*day))
				require.NoError(t, err)

				before := memStats().Mallocs
				time.Sleep(30 * day)
				// One allocation a minute would make 43,200.
				require.Less(t, memStats().Mallocs-before, uint64(20_000))
				require.NoError(t, db.Ping(ctx))
				synced, err := b.LastSynced(ctx)
				require.NoError(t, err)
				require.LessOrEqual(t, time.Since(synced), 10*time.Second)
			})
		})
	}
}

func TestDelayOfAMonthIsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := shopOf(t, faults.Nth(1, "Event", faults.Delay(30*day)))
		_, err := b.Put(t.Context(), "a", nil)
		require.NoError(t, err)
		before := memStats().Mallocs
		_, err = b.Get(t.Context(), "a") // waits for the cache
		require.NoError(t, err)
		require.Less(t, memStats().Mallocs-before, uint64(20_000))
	})
}

// The limit marker is the one event that no call waits for.
func TestIdleClusterRecoversFromAFaultyEvent(t *testing.T) {
	for name, c := range map[string]struct {
		fault   faults.Fault
		isStuck bool
	}{
		"failed":  {faults.Close, false},
		"lost":    {faults.LoseRequest, false},
		"delayed": {faults.Delay(time.Minute), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx := t.Context()
				db := natskvtest.Cluster(t, faults.Nth(2, "Event", c.fault))
				b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", TTL: day, LimitMarkerTTL: day})
				require.NoError(t, err)
				_, err = b.Put(ctx, "a", nil)
				require.NoError(t, err)
				time.Sleep(day + 30*time.Second)
				require.Equal(t, c.isStuck, db.Ping(ctx) != nil)
				time.Sleep(time.Minute)
				require.NoError(t, db.Ping(ctx))
				status, err := b.Status(ctx)
				require.NoError(t, err)
				require.EqualValues(t, 2, status.Newest)
			})
		})
	}
}

// Status counts the bytes of a key until it is swept.
func TestIdleClusterSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, err := natskvtest.Cluster(t).CreateBucket(ctx, kv.Config{Bucket: "b", History: 2, MaxBytes: 1 << 20, DeleteMarkerTTL: day})
		require.NoError(t, err)
		_, err = b.Delete(ctx, "a")
		require.NoError(t, err)
		bytesAfter := func(d time.Duration) int64 {
			time.Sleep(d)
			status, err := b.Status(ctx)
			require.NoError(t, err)
			return status.Bytes
		}
		require.NotZero(t, bytesAfter(day))
		require.Zero(t, bytesAfter(2*time.Second))
	})
}

// The cache of a database on a JetStream never rests. Both must show the same once the random
// delays of checks and sweeps have passed.
func TestRestingCacheShowsTheSameAsAnother(t *testing.T) {
	for seed := range uint64(2) {
		synctest.Test(t, func(t *testing.T) {
			ctx, random := t.Context(), rand.New(rand.NewPCG(seed, 0))
			checking, err := natskv.OpenCluster(ctx, natskvtest.JetStream(t))
			require.NoError(t, err)
			defer checking.Close()
			resting := natskvtest.Cluster(t)
			cfg := kv.Config{Bucket: "b", History: 3, TTL: 9 * time.Minute, DeleteMarkerTTL: 4 * time.Minute}
			cfg.LimitMarkerTTL = time.Duration(seed%2) * 3 * time.Minute
			for _, db := range []*kv.DB{checking, resting} {
				_, err := db.CreateBucket(ctx, cfg)
				require.NoError(t, err)
			}
			for start, step := time.Now(), 0; step < 15; step++ {
				op, key := random.IntN(5), strconv.Itoa(random.IntN(3))
				require.Equal(t, change(ctx, checking, op, key), change(ctx, resting, op, key))
				// Each comparison and each change is at least 40 seconds after the last deadline.
				start = start.Add(time.Duration(1+random.IntN(4))*time.Minute - time.Second)
				time.Sleep(time.Until(start))
				require.Equal(t, sizesOf(checking), sizesOf(resting), "seed %d, step %d", seed, step)
				assert.LessOrEqual(t, resting.Metrics().Buckets["b"].CacheAge, 10*time.Second)
			}
		})
	}
}

// change makes one of five changes, and reports whether it has succeeded.
func change(ctx context.Context, db *kv.DB, op int, key string) bool {
	b, err := db.Bucket(ctx, "b")
	if err != nil {
		return false
	}
	switch op {
	case 0:
		_, err = b.Delete(ctx, key)
	case 1:
		_, err = b.Put(ctx, key, nil, kv.KeyTTL(2*time.Minute))
	case 2:
		_, err = b.Erase(ctx, key, 1<<40)
	default:
		_, err = b.Put(ctx, key, nil)
	}
	return err == nil
}

// sizesOf includes the revisions that the cache hides from reads until a check removes them.
func sizesOf(db *kv.DB) string {
	m := db.Metrics().Buckets["b"]
	return fmt.Sprintf("%d keys, %d markers, %d revisions", m.Keys, m.Markers, m.Values)
}

func TestKeyExpiresAfterTheTTLOfItsBucketWasRaised(t *testing.T) {
	for _, raised := range []time.Duration{time.Hour, kv.Forever} {
		synctest.Test(t, func(t *testing.T) {
			ctx, db := t.Context(), natskvtest.Cluster(t)
			b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", TTL: time.Minute})
			require.NoError(t, err)
			_, err = b.Put(ctx, "k", nil, kv.KeyTTL(5*time.Minute))
			require.NoError(t, err)
			_, err = db.UpdateBucket(ctx, kv.Config{Bucket: "b", TTL: raised})
			require.NoError(t, err)
			time.Sleep(6 * time.Minute)
			_, err = b.Get(ctx, "k")
			require.ErrorIs(t, err, kv.ErrKeyNotFound)
		})
	}
}
