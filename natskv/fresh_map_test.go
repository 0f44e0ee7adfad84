package natskv_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/typed"
)

const mapRoundTrip = 10 * time.Millisecond

// numbersAcrossALink returns a bucket of a server, and a query of all its numbers through a slow link.
func numbersAcrossALink(t *testing.T, server *kv.DB, opts ...natskv.ClusterOption) (*kv.Bucket, typed.Query[int, bool, int]) {
	link := natskvtest.NewLink(t, server)
	db, err := natskv.OpenCluster(t.Context(), link.JetStream(), opts...)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, db.Close()) })
	cached, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "numbers"})
	require.NoError(t, err)
	all := typed.New[int](cached).Map(">").Index(func(n int, add func(bool, int)) { add(true, n) }).In(true)
	assertCount(t, 0, all)
	link.SetLatency(mapRoundTrip / 2)
	b, err := server.Bucket(t.Context(), "numbers")
	require.NoError(t, err)
	return b, all
}

func assertCount(t *testing.T, want int, q typed.Query[int, bool, int]) {
	n, err := q.Count(t.Context())
	assert.NoError(t, err)
	assert.Equal(t, want, n)
}

// The simulated time counts the round trips.
func TestFreshQueriesTakeOneRoundTripAndDoNotQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, all := numbersAcrossALink(t, kv.New(), natskv.FreshReads())
		for i := range 3 {
			_, err := b.PutString(t.Context(), fmt.Sprint("n", i), "1")
			require.NoError(t, err)
			began := time.Now()
			assertCount(t, i+1, all)
			assert.Equal(t, mapRoundTrip, time.Since(began))
		}
		began := time.Now()
		var readers sync.WaitGroup
		for range 10 {
			readers.Go(func() { assertCount(t, 3, all) })
		}
		readers.Wait()
		assert.LessOrEqual(t, time.Since(began), 2*mapRoundTrip)
	})
}

func TestFreshQueriesFollowARecreatedBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), kv.New()
		b, all := numbersAcrossALink(t, server, natskv.FreshReads())
		_, err := b.PutString(ctx, "old", "1")
		require.NoError(t, err)
		assertCount(t, 1, all)

		require.NoError(t, server.DeleteBucket(ctx, "numbers"))
		n, err := all.Count(ctx)
		require.ErrorIs(t, err, kv.ErrBucketDeleted)
		require.Zero(t, n)

		b, err = server.CreateBucket(ctx, kv.Config{Bucket: "numbers"})
		require.NoError(t, err)
		for i := range 3 {
			_, err := b.PutString(ctx, fmt.Sprint("n", i), "1")
			require.NoError(t, err)
			assertCount(t, i+1, all)
		}
	})
}

func TestQueriesWithoutFreshReadsDoNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, all := numbersAcrossALink(t, kv.New())
		_, err := b.PutString(t.Context(), "n", "1")
		require.NoError(t, err)
		began := time.Now()
		assertCount(t, 0, all)
		assert.Zero(t, time.Since(began))
	})
}

func TestAFreshMapKeepsAKeyThatIsRenewedDuringItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), kv.New()
		link := natskvtest.NewLink(t, server)
		db, err := natskv.OpenCluster(ctx, link.JetStream(), natskv.FreshReads())
		require.NoError(t, err)
		defer db.Close()
		cached, err := db.CreateBucket(ctx, kv.Config{Bucket: "leases", TTL: 2 * time.Second})
		require.NoError(t, err)
		b, err := server.Bucket(ctx, "leases")
		require.NoError(t, err)
		for i := range 100 {
			_, err = b.PutString(ctx, fmt.Sprint(i), "1")
			require.NoError(t, err)
		}
		deadline := time.Now().Add(2 * time.Second)
		leases := typed.New[int](cached).Map(">")
		_, _, err = leases.Get(ctx, "0")
		require.NoError(t, err)

		link.SetLatency(50 * time.Millisecond)
		time.AfterFunc(time.Until(deadline)-5*time.Millisecond, func() {
			_, err := b.Update(ctx, "0", []byte("2"), 1)
			assert.NoError(t, err)
		})
		time.Sleep(time.Until(deadline) - 60*time.Millisecond)
		_, found, err := leases.Get(ctx, "0")
		require.NoError(t, err)
		assert.True(t, found)
		assert.Less(t, time.Since(deadline), 300*time.Millisecond, "the expired keys share one request")
	})
}
