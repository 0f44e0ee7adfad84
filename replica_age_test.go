package kv_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestReplicaAgeIsVisibleToOtherProcesses(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	r, err := db.NewReplica(ctx, kv.Config{Bucket: "B"}, nil)
	require.NoError(t, err)
	require.NoError(t, r.Publish())
	lastSynced := func(opts ...kv.OpenOption) time.Time {
		other, err := kv.OpenReadOnly(dir, opts...)
		require.NoError(t, err)
		defer other.Close()
		b, err := other.Bucket(ctx, "B")
		require.NoError(t, err)
		require.True(t, b.IsReplica())
		synced, err := b.LastSynced(ctx)
		require.NoError(t, err)
		return synced
	}
	require.Zero(t, lastSynced(kv.Live()))

	synced := time.Date(2026, 3, 1, 12, 0, 0, 5, time.UTC)
	require.NoError(t, r.SetLastSynced(ctx, synced))
	require.ErrorIs(t, r.SetLastSynced(ctx, synced.AddDate(9000, 0, 0)), kv.ErrInvalidOption)
	require.Equal(t, synced, lastSynced(kv.Live()))
	require.NoError(t, db.Close())
	require.Equal(t, synced, lastSynced())
}

func TestPromotedReplicaHasNoAge(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	r, err := db.NewReplica(ctx, kv.Config{Bucket: "B"}, nil)
	require.NoError(t, err)
	require.NoError(t, r.Publish())
	require.NoError(t, r.SetLastSynced(ctx, time.Now()))
	require.NoError(t, r.Close())
	b, err := db.Promote(ctx, "B")
	require.NoError(t, err)
	require.False(t, b.IsReplica())
	_, err = b.LastSynced(ctx)
	require.ErrorIs(t, err, kv.ErrNotReplica)
	require.ErrorIs(t, r.SetLastSynced(ctx, time.Now()), kv.ErrNotReplica)
}
