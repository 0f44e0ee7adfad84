package tests_test

import (
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestEditRenewsAnInheritedDeadline(t *testing.T) {
	same := func(old kv.Entry) ([]byte, error) { return old.Value, nil }
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		db, err := kv.Open(dir)
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "carts", TTL: 10 * time.Hour})
		require.NoError(t, err)
		start := time.Now()
		requireEnd := func(key string, hours time.Duration) {
			t.Helper()
			e, err := b.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, hours*time.Hour, e.Expires.Sub(start), key)
		}
		_, err = b.Apply(ctx, kv.PutOp("cart", nil), kv.PutOp("idle", nil), kv.PutOp("token", nil, kv.KeyTTL(5*time.Hour)))
		require.NoError(t, err)
		for range 2 {
			time.Sleep(time.Hour)
			for _, key := range []string{"cart", "idle", "token"} {
				_, err = b.Put(ctx, key, nil, kv.KeepTTL())
				require.NoError(t, err)
			}
		}
		requireEnd("cart", 10)

		require.NoError(t, db.Close())
		db, err = kv.Open(dir)
		require.NoError(t, err)
		defer db.Close()
		b, err = db.Bucket(ctx, "carts")
		require.NoError(t, err)
		for _, key := range []string{"cart", "token"} {
			_, err = b.Edit(ctx, key, same)
			require.NoError(t, err)
		}
		requireEnd("cart", 12)
		requireEnd("token", 5)

		_, err = db.UpdateBucket(ctx, kv.Config{Bucket: "carts", TTL: kv.Forever})
		require.NoError(t, err)
		_, err = b.Edit(ctx, "idle", same)
		require.NoError(t, err)
		requireEnd("idle", 10) // no edit makes a value permanent
	})
}

func TestUpdateKeepsTheLimitsThatItOmits(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	want := kv.Config{
		Bucket: "cache", MaxBytes: 1 << 20, MaxValueSize: 1 << 10, Evict: true, LimitMarkerTTL: time.Minute, DeleteMarkerTTL: time.Hour,
	}
	_, err := db.CreateBucket(ctx, want)
	require.NoError(t, err)
	b, err := db.CreateOrUpdateBucket(ctx, kv.Config{Bucket: "cache", History: 5})
	require.NoError(t, err)
	want.History = 5
	require.Equal(t, want, b.Config())

	_, err = db.UpdateBucket(ctx, kv.Config{Bucket: "cache", MaxBytes: -1, MaxValueSize: -1, LimitMarkerTTL: kv.Forever, DeleteMarkerTTL: kv.Forever})
	require.NoError(t, err)
	require.Equal(t, kv.Config{Bucket: "cache", History: 5, MaxBytes: -1, MaxValueSize: -1}, b.Config())
}

func TestKeyTTLRejectsSecondsWithoutAUnit(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	for _, d := range []time.Duration{2, 30, 5400, 86400, 100*time.Microsecond - 1} {
		_, err := b.Put(t.Context(), "k", nil, kv.KeyTTL(d))
		require.ErrorIs(t, err, kv.ErrInvalidOption, d)
	}
	for _, d := range []time.Duration{1, 100 * time.Microsecond, 108 * time.Microsecond, 412_337, 9 * time.Millisecond, time.Hour} {
		_, err := b.Put(t.Context(), "k", nil, kv.KeyTTL(d))
		require.NoError(t, err, d)
	}
}

func TestPatternThatCanMatchNoKeyIsAnError(t *testing.T) {
	ctx := t.Context()
	dir := t.TempDir()
	db := openDir(t, kv.Open, dir)
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b"})
	require.NoError(t, err)
	other, err := db.CreateBucket(ctx, kv.Config{Bucket: "other"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.Put(ctx, "customer/7/mail", nil)))
	firstError := func(keys iter.Seq2[string, error]) error {
		for _, err := range keys {
			return err
		}
		return nil
	}
	calls := func(pattern string) map[string]error {
		return map[string]error{
			"keys":         firstError(b.Keys(ctx, pattern)),
			"watch":        errOf(b.Watch(ctx, pattern)),
			"changes":      errOf(b.ChangesSince(ctx, pattern, 1)),
			"changes from": errOf(other.ChangesFrom(ctx, pattern, b)),
			"revert":       errOf(b.RevertAll(ctx, pattern, 1)),
			"erase":        errOf(b.Erase(ctx, pattern, 1)),
			"shred":        b.Shred(ctx, pattern),
		}
	}
	for _, pattern := range []string{"customer/7/*", "customer/7/>", "customer*.>", "a.**"} {
		require.ErrorIs(t, kv.CheckPattern(pattern), kv.ErrInvalidPattern)
		for name, err := range calls(pattern) {
			require.ErrorIs(t, err, kv.ErrInvalidPattern, "%s %s", name, pattern)
		}
		require.NoError(t, firstError(b.Keys(ctx, pattern, kv.AnyKey())))
	}

	require.NoError(t, errOf(b.Put(ctx, "a@b", nil, kv.AnyKey())))
	for _, pattern := range []string{"customer/7/*", "a@*"} {
		for name, err := range calls(pattern) {
			require.ErrorIs(t, err, kv.ErrInvalidPattern, "%s %s", name, pattern)
		}
	}
	listOnDemand := func(pattern string) error {
		reader, err := kv.OpenReadOnly(dir, kv.LoadOnDemand())
		require.NoError(t, err)
		defer reader.Close()
		return firstError(bucket(t, reader, "b").Keys(ctx, pattern))
	}
	require.ErrorIs(t, listOnDemand("a*b"), kv.ErrInvalidPattern)

	require.NoError(t, errOf(b.Put(ctx, "a*b", nil, kv.AnyKey())))
	require.NoError(t, listOnDemand("a*b"))
	for name, err := range calls("a*b") {
		require.NoError(t, err, name)
	}
}
