package backend

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func lockStatus(t testing.TB, files Files) jetstream.KeyValueStatus {
	open := func(_ context.Context, _ bool, f func(Files) error) error { return f(files) }
	status, err := DirectoryLock(open, "B", Lock{}).Status(t.Context())
	require.NoError(t, err)
	return status
}

func TestStatusOfALockLoadsNoKeys(t *testing.T) {
	ctx := t.Context()
	for _, cfg := range []jetstream.KeyValueConfig{
		{},
		{History: 64, TTL: time.Hour},
		{LimitMarkerTTL: 1500 * time.Millisecond}, // the metadata has the fraction
		{MaxBytes: 1000, MaxValueSize: 10, Compression: true, Description: "d"},
		{RePublish: &jetstream.RePublish{Source: "$KV.B.>", Destination: "to.>"}},
	} {
		dir := t.TempDir()
		db, err := kv.Open(dir)
		require.NoError(t, err)
		cfg.Bucket = "B"
		b, err := natskv.New(db).CreateKeyValue(ctx, cfg)
		require.NoError(t, err)
		for i := range 10 {
			_, err = b.Put(ctx, fmt.Sprint("key", i), nil)
			require.NoError(t, err)
		}
		want, err := b.Status(ctx)
		require.NoError(t, err)
		require.NoError(t, db.Close())

		// With the default size of segments, so few keys would be loaded at once.
		db, err = kv.OpenReadOnly(dir, kv.Live(), kv.LoadOnDemand(), kv.SegmentSize(4096))
		require.NoError(t, err)
		got := lockStatus(t, Directory(db))
		require.False(t, db.Metrics().Buckets["B"].Loaded)
		require.NoError(t, db.Close())
		require.Equal(t, want.Config(), got.Config())
		require.Equal(t, want.LimitMarkerTTL(), got.LimitMarkerTTL())
		require.IsType(t, want, got)
		require.NotZero(t, got.(*jetstream.KeyValueBucketStatus).StreamInfo().TimeStamp)
	}
}

// rejectedFiles has buckets whose settings CreateBucket rejects.
type rejectedFiles struct{ Files }

func (f rejectedFiles) Bucket(ctx context.Context, name string) (Bucket, error) {
	b, err := f.Files.Bucket(ctx, name)
	return rejectedBucket{b}, err
}

type rejectedBucket struct{ Bucket }

func (rejectedBucket) Config() kv.Config { return kv.Config{Bucket: "B", Description: "\xff"} }

func TestStatusOfALockWithRejectedSettings(t *testing.T) {
	db := kv.New()
	defer db.Close()
	_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", TTL: time.Hour})
	require.NoError(t, err)
	require.Equal(t, time.Hour, lockStatus(t, rejectedFiles{Directory(db)}).TTL())
}

// BenchmarkLockStatus opens a directory with 100,000 keys, and asks for the status.
func BenchmarkLockStatus(b *testing.B) {
	dir := b.TempDir()
	db, err := kv.Open(dir, kv.LoadOnDemand())
	require.NoError(b, err)
	bucket, err := db.CreateBucket(b.Context(), kv.Config{Bucket: "B"})
	require.NoError(b, err)
	var ops []kv.Op
	for i := range 100_000 {
		ops = append(ops, kv.PutOp(fmt.Sprint("key", i), nil))
	}
	_, err = bucket.Apply(b.Context(), ops...)
	require.NoError(b, err)
	require.NoError(b, db.Close())
	b.ReportAllocs()
	for b.Loop() {
		db, err := kv.OpenReadOnly(dir, kv.LoadOnDemand())
		require.NoError(b, err)
		lockStatus(b, Directory(db))
		require.NoError(b, db.Close())
	}
}
