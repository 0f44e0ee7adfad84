package manual

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// The manual recommends natskvtest to find the differences of a cluster, so both must show them.

func TestWriteWithTTLRemovesHistory(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		ctx := t.Context()
		b := bucket(t, openCluster(t, js), kv.Config{History: 3})
		put(t, b, "other", "")
		before := put(t, b, "k", "permanent")
		override := put(t, b, "k", "temporary", kv.KeyTTL(time.Hour))
		for _, b := range []*kv.Bucket{b, bucket(t, openCluster(t, js), kv.Config{})} {
			for _, err := range []error{
				errOf(b.Undo(ctx, "k", override)), errOf(b.GetAt(ctx, "k", before)), errOf(b.RevertAll(ctx, ">", before)),
			} {
				assert.ErrorIs(t, err, kv.ErrHistoryTrimmed)
				assert.ErrorContains(t, err, "a write with a TTL")
			}
			assert.ErrorContains(t, errOf(b.Revert(ctx, "k", before)), "a write with a TTL")
		}
		for range 3 {
			put(t, b, "other", "")
		}
		_, err := b.GetAt(ctx, "other", 1)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		assert.NotContains(t, err.Error(), "TTL")
	})
}

func TestBucketTTLKeepsHistory(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{History: 3, TTL: time.Hour})
		put(t, b, "k", "old")
		require.NoError(t, errOf(b.Undo(t.Context(), "k", put(t, b, "k", "new"))))
		assert.EqualValues(t, 3, status(t, b).Values)
	})
}

func TestDeleteKeepsHistoryUntilMarkerExpires(t *testing.T) {
	for _, limitMarkerTTL := range []time.Duration{0, time.Hour} {
		onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
			ctx := t.Context()
			b := bucket(t, openCluster(t, js), kv.Config{History: 5, DeleteMarkerTTL: time.Minute, LimitMarkerTTL: limitMarkerTTL})
			for _, key := range []string{"undone", "gone", "again"} {
				put(t, b, key, "old")
				require.NoError(t, errOf(b.Delete(ctx, key)))
			}
			time.Sleep(time.Minute - time.Millisecond)
			assert.EqualValues(t, 6, status(t, b).Values)
			require.NoError(t, errOf(b.Undo(ctx, "undone", 2)))
			time.Sleep(time.Millisecond)
			assert.ErrorIs(t, errOf(b.History(ctx, "gone")), kv.ErrKeyNotFound)
			require.NoError(t, errOf(b.Create(ctx, "again", []byte("new"))))

			time.Sleep(time.Minute)
			for _, b := range []*kv.Bucket{b, bucket(t, openCluster(t, js), kv.Config{})} {
				assert.Equal(t, []string{"new", "old"}, values(t, b, ">"))
				assert.EqualValues(t, 3, status(t, b).Values)
				assert.EqualValues(t, 8, status(t, b).Newest, "no limit marker")
			}
			plain, err := js.KeyValue(ctx, "b")
			require.NoError(t, err)
			assert.ErrorIs(t, errOf(plain.History(ctx, "gone")), jetstream.ErrKeyNotFound)
		})
	}
}

func TestWritesAtDeadlineStay(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		ctx := t.Context()
		b := bucket(t, openCluster(t, js), kv.Config{LimitMarkerTTL: time.Minute})
		for _, ttl := range []time.Duration{4 * time.Second, 1500 * time.Millisecond} {
			revision := put(t, b, "k", "first", kv.KeyTTL(ttl))
			time.Sleep(ttl*3/4 - time.Millisecond)
			revision, err := b.Update(ctx, "k", nil, revision, kv.KeyTTL(ttl))
			require.NoError(t, err, "a timely renewal")
			time.Sleep(ttl)
			assert.ErrorIs(t, errOf(b.Update(ctx, "k", nil, revision)), kv.ErrRevisionMismatch)
			require.NoError(t, errOf(b.Create(ctx, "k", []byte("second"), kv.KeyTTL(ttl))))
			time.Sleep(ttl - time.Millisecond)
			assert.Equal(t, []string{"second"}, values(t, b, "k"))
			time.Sleep(time.Millisecond)
			put(t, b, "k", "third")
			time.Sleep(2 * time.Minute)
			assert.Equal(t, []string{"third"}, values(t, b, "k"))
		}
	})
}

func TestClusterRejectsWrites(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		ctx := t.Context()
		b := bucket(t, openCluster(t, js), kv.Config{History: 2, LimitMarkerTTL: time.Minute})
		assert.ErrorIs(t, errOf(b.Put(ctx, "k", make([]byte, 1<<20))), kv.ErrValueTooLarge)
		assert.ErrorIs(t, errOf(b.Put(ctx, "k", nil, kv.KeyTTL(time.Second))), errors.ErrUnsupported)
		ops := make([]kv.Op, 1001)
		for i := range ops {
			ops[i] = kv.PutOp(fmt.Sprint(i), nil)
		}
		assert.ErrorIs(t, errOf(b.Apply(ctx, ops...)), errors.ErrUnsupported)
	})
}

func TestRestartAfterOverwriteLosesPosition(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		b := bucket(t, openCluster(t, js), kv.Config{})
		position := b.Position(put(t, b, "k", "old"))
		newest := b.Position(put(t, b, "k", "new"))
		assert.NoError(t, errOf(b.Watch(t.Context(), ">", kv.Resume(position))))

		restarted := bucket(t, openCluster(t, js), kv.Config{})
		_, err := restarted.Watch(t.Context(), ">", kv.Resume(position))
		assert.ErrorIs(t, err, kv.ErrPositionLost)
		assert.ErrorContains(t, err, "overwritten")
		assert.NoError(t, errOf(restarted.Watch(t.Context(), ">", kv.Resume(newest))))
	})
}

func TestEvictionLosesEveryPosition(t *testing.T) {
	onBothServers(t, func(t *testing.T, js jetstream.JetStream) {
		b := bucket(t, openCluster(t, js), kv.Config{MaxBytes: 10_000, Evict: true})
		for _, key := range []string{"a", "b", "c"} {
			put(t, b, key, string(make([]byte, 4000)))
		}
		time.Sleep(3 * time.Second)
		_, err := b.Watch(t.Context(), ">", kv.ResumeAfter(put(t, b, "d", "")))
		assert.ErrorIs(t, err, kv.ErrPositionLost)
		assert.ErrorContains(t, err, "Evict")
	})
}
