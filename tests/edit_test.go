package tests_test

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/testkit/apitest"
)

func increment(old kv.Entry) ([]byte, error) {
	n, _ := strconv.Atoi(string(old.Value))
	return strconv.AppendInt(nil, int64(n+1), 10), nil
}

// Concurrent Edits lose no change, and each calls its function once.
func TestEditTakesTurns(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
	require.NoError(t, err)
	var calls int // guarded by the turns
	var group sync.WaitGroup
	for range 20 {
		group.Go(func() {
			for range 50 {
				_, err := b.Edit(t.Context(), "visits", func(old kv.Entry) ([]byte, error) {
					calls++
					return increment(old)
				})
				require.NoError(t, err)
			}
		})
	}
	group.Wait()
	e, err := b.Get(t.Context(), "visits")
	require.NoError(t, err)
	require.Equal(t, "1000", string(e.Value))
	require.Equal(t, 1000, calls)
}

// Edit sees a write that came in between, and a marker. Its retry keeps a value intact that looks
// like encoded headers.
func TestEditAgain(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.Delete(t.Context(), "visits")))
	headers := map[string][]string{"By": {"ann"}}
	var seen []kv.Operation
	revision, err := b.Edit(t.Context(), "visits", func(old kv.Entry) ([]byte, error) {
		if seen = append(seen, old.Operation); len(seen) == 1 {
			_, err := b.PutString(t.Context(), "visits", "7")
			require.NoError(t, err)
		}
		return append([]byte(header.Encode(headers)), old.Value...), nil
	}, kv.Headers(headers))
	require.NoError(t, err)
	require.EqualValues(t, 3, revision)
	require.Equal(t, []kv.Operation{kv.Delete, kv.Put}, seen)
	e, err := b.Get(t.Context(), "visits")
	require.NoError(t, err)
	require.Equal(t, header.Encode(headers)+"7", string(e.Value))
}

// An error ends Edit, and so does the context while it waits. Nothing is written.
func TestEditEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "counters"})
		require.NoError(t, err)
		enough := errors.New("enough")
		_, err = b.Edit(t.Context(), "visits", func(kv.Entry) ([]byte, error) {
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() {
				_, err := b.Edit(ctx, "visits", increment)
				ended <- err
			}()
			synctest.Wait()
			cancel()
			require.ErrorIs(t, <-ended, context.Canceled)
			return nil, enough
		})
		require.Equal(t, enough, err)
		_, err = b.Get(t.Context(), "visits")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
	})
}

// Undo writes the state before a change, with its headers, and only if there is no later change.
func TestUndo(t *testing.T) {
	b := apitest.NewBucket(t, kv.New(), kv.Config{History: 2})
	ctx := t.Context()
	undo := func(revision uint64, want error) {
		t.Helper()
		_, err := b.Undo(ctx, "a", revision)
		require.ErrorIs(t, err, want)
	}
	undo(1, kv.ErrKeyNotFound)
	_, err := b.Put(ctx, "a", []byte("1"), kv.Headers(map[string][]string{"By": {"ann"}}))
	require.NoError(t, err)
	undo(1, nil)
	_, err = b.Get(ctx, "a")
	require.ErrorIs(t, err, kv.ErrKeyNotFound)
	undo(1, kv.ErrRevisionMismatch)
	undo(2, nil) // the delete
	e, err := b.Get(ctx, "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(e.Value))
	require.Equal(t, map[string][]string{"By": {"ann"}}, e.Headers)

	_, err = b.PutString(ctx, "a", "2")
	require.NoError(t, err)
	undo(0, kv.ErrRevisionMismatch)
	undo(3, kv.ErrRevisionMismatch) // although the value before is not kept
	undo(4, nil)
	undo(5, nil)

	created, err := b.PutString(ctx, "new", "") // "a" was trimmed, which does not matter
	require.NoError(t, err)
	require.NoError(t, errOf(b.Undo(ctx, "new", created)))
	_, err = b.Get(ctx, "new")
	require.ErrorIs(t, err, kv.ErrKeyNotFound)
	purged, err := b.Purge(ctx, "a")
	require.NoError(t, err)
	undo(purged, kv.ErrHistoryTrimmed)

	single := apitest.NewBucket(t, kv.New(), kv.Config{})
	for range 2 {
		_, err = single.PutString(ctx, "a", "x")
		require.NoError(t, err)
	}
	_, err = single.Undo(ctx, "a", 2)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
}

// Edits of two keys inside each other, in opposite order, wait for each other. That ends with an error, and at once when the
// bucket is closed.
func TestEditsDoNotHang(t *testing.T) {
	for _, end := range []struct {
		by   func(db *kv.DB) error
		want error
		took time.Duration
	}{
		{func(*kv.DB) error { return nil }, kv.ErrDeadlock, 5 * time.Minute},
		{(*kv.DB).Close, kv.ErrClosed, time.Second},
		{func(db *kv.DB) error { return db.DeleteBucket(t.Context(), "B") }, kv.ErrBucketDeleted, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			db := kv.New()
			b := apitest.NewBucket(t, db, kv.Config{Bucket: "B"})
			began := time.Now()
			var both sync.WaitGroup
			for _, keys := range [][2]string{{"ann", "bob"}, {"bob", "ann"}} {
				both.Go(func() {
					same := func(old kv.Entry) ([]byte, error) { return old.Value, nil }
					_, err := b.Edit(t.Context(), keys[0], func(old kv.Entry) ([]byte, error) {
						time.Sleep(time.Millisecond) // until the other one has its first key
						_, err := b.Edit(t.Context(), keys[1], same)
						return old.Value, err
					})
					require.ErrorIs(t, err, end.want)
				})
			}
			time.Sleep(time.Second)
			require.NoError(t, end.by(db))
			both.Wait()
			require.Equal(t, end.took, time.Since(began).Round(time.Second))
		})
	}
}
