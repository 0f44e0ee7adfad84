package kv_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// observeAll returns a function that lists the observed revisions of a bucket.
func observeAll(t *testing.T, b *kv.Bucket) (observed func() []string, stop func()) {
	var mu sync.Mutex
	var lines []string
	stop, err := b.Observe(func(e kv.Entry, previous uint64) {
		mu.Lock()
		defer mu.Unlock()
		lines = append(lines, fmt.Sprintf("%d %s=%s after %d", e.Revision, e.Key, e.Value, previous))
	})
	require.NoError(t, err)
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return lines
	}, stop
}

func TestObserveReportsEveryRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "B"})
		require.NoError(t, err)
		put := func(value string, opts ...kv.PutOption) {
			_, err := b.Put(ctx, "a", []byte(value), opts...)
			require.NoError(t, err)
		}
		put("before")
		observed, stop := observeAll(t, b)
		put("x", kv.Headers(map[string][]string{"Author": {"test"}}))
		put("expires", kv.KeyTTL(time.Second))
		time.Sleep(2 * time.Second)
		put("erased")
		_, err = b.Erase(ctx, "a", 4)
		require.NoError(t, err)
		put("y")
		_, err = b.Create(ctx, "a", nil)
		require.ErrorIs(t, err, kv.ErrKeyExists)
		stop()
		put("after")
		require.Equal(t, []string{"2 a=x after 1", "3 a=expires after 2", "4 a=erased after 0", "5 a=y after 0"}, observed())

		_, err = b.Observe(nil)
		require.ErrorIs(t, err, kv.ErrInvalidOption)
	})
}

func TestObserveInDirectory(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 5})
	require.NoError(t, err)
	reader, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	defer reader.Close()
	followed, err := reader.Bucket(ctx, "B")
	require.NoError(t, err)

	byWriter, _ := observeAll(t, b)
	byReader, _ := observeAll(t, followed)
	for _, value := range []string{"x", "y"} {
		_, err = b.Put(ctx, "a", []byte(value))
		require.NoError(t, err)
	}
	want := []string{"1 a=x after 0", "2 a=y after 1"}
	require.Equal(t, want, byWriter())
	require.Eventually(t, func() bool { return len(byReader()) == len(want) }, time.Minute, 10*time.Millisecond)
	require.Equal(t, want, byReader())
}
