package tests_test

import (
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// pausedListing returns a listing after its first key, and a function that returns the others.
func pausedListing(t *testing.T, b *kv.Bucket, pattern string) (rest func() []string) {
	next, stop := iter.Pull2(b.Keys(t.Context(), pattern))
	t.Cleanup(stop)
	_, err, _ := next()
	require.NoError(t, err)
	return func() (keys []string) {
		for key, err, ok := next(); ok; key, err, ok = next() {
			require.NoError(t, err)
			keys = append(keys, key)
		}
		return keys
	}
}

func TestLapseConcernsOnlyTheListingsBeforeIt(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{})
		apitest.Put(t, b, "a")
		revise(t, b, "lease", "first", kv.KeyTTL(time.Minute))
		ended, before := pausedListing(t, b, ">"), pausedListing(t, b, ">")
		require.Equal(t, []string{"lease"}, ended())

		require.NoError(t, errOf(b.Delete(t.Context(), "lease")))
		revise(t, b, "lease", "second", kv.KeyTTL(time.Minute))
		after := pausedListing(t, b, ">")
		revise(t, b, "lease", "renewed", kv.KeyTTL(time.Hour))
		sleepAndSettle(2 * time.Minute)

		require.Empty(t, before())
		require.Equal(t, []string{"lease"}, after())
	})
}

func TestOpenListingsShareTheirRecordOfLapses(t *testing.T) {
	const keys = 2000
	growthWith := func(listings int) int64 {
		b := apitest.NewBucket(t, kv.New(), kv.Config{TTL: time.Hour})
		for i := range keys {
			apitest.Put(t, b, fmt.Sprint("key.", i))
		}
		for range listings {
			pausedListing(t, b, ">")
		}
		return heapGrowth(func() {
			for i := range keys {
				require.NoError(t, errOf(b.Purge(t.Context(), fmt.Sprint("key.", i))))
			}
		})
	}
	require.Less(t, growthWith(100), 2*growthWith(1)+1<<20)
}
