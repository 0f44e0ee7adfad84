package manual

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/typed"
)

func setOne(kv.Entry) ([]byte, error) { return []byte("1"), nil }

// editors are the routes to an Edit.
var editors = map[string]func(t *testing.T, b *kv.Bucket, key string, opts ...kv.PutOption) error{
	"plain": func(t *testing.T, b *kv.Bucket, key string, opts ...kv.PutOption) error {
		return errOf(b.Edit(t.Context(), key, setOne, opts...))
	},
	"transaction": func(t *testing.T, b *kv.Bucket, key string, opts ...kv.PutOption) error {
		return errOf(b.Transact(t.Context(), func(tx *kv.Tx) error {
			return errors.Join(tx.Edit(key, setOne, opts...), tx.Edit(key, setOne))
		}))
	},
	"typed": func(t *testing.T, b *kv.Bucket, key string, opts ...kv.PutOption) error {
		count := func(old typed.Entry[int]) (int, error) { return old.Value + 1, nil }
		return errOf(typed.New[int](b).Edit(t.Context(), key, count, opts...))
	},
}

// requireLeft requires that a value expires after a time, or never if that is 0.
func requireLeft(t *testing.T, b *kv.Bucket, key string, want time.Duration) {
	t.Helper()
	e, err := b.Get(t.Context(), key)
	require.NoError(t, err)
	if want == 0 {
		require.Zero(t, e.Expires, key)
		return
	}
	require.WithinDuration(t, time.Now().Add(want), e.Expires, time.Second, key)
}

func TestEditKeepsTheOwnDeadline(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{History: 5})
		for key, edit := range editors {
			put(t, b, key, "0", kv.KeyTTL(time.Minute))
			time.Sleep(10 * time.Second)
			require.NoError(t, edit(t, b, key))
			requireLeft(t, b, key, 50*time.Second)

			require.NoError(t, edit(t, b, key, kv.KeyTTL(20*time.Second)))
			requireLeft(t, b, key, 20*time.Second)
			time.Sleep(22 * time.Second)
			require.ErrorIs(t, errOf(b.Get(t.Context(), key)), kv.ErrKeyNotFound)

			require.NoError(t, errOf(b.Delete(t.Context(), key, kv.KeyTTL(time.Minute))))
			require.NoError(t, edit(t, b, key))
			requireLeft(t, b, key, 0)

			require.NoError(t, edit(t, b, key, kv.KeyTTL(time.Minute), kv.KeepTTL()))
			requireLeft(t, b, key, time.Minute)
			put(t, b, key, "0")
			requireLeft(t, b, key, 0)
		}
	})
}

func TestEditRestartsTheTTLOfTheBucket(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{TTL: time.Minute})
		for key, edit := range editors {
			put(t, b, key, "0", kv.KeyTTL(80*time.Second))
			put(t, b, key+".sliding", "0")
			for _, left := range []time.Duration{time.Minute, 50 * time.Second} {
				time.Sleep(15 * time.Second)
				require.NoError(t, edit(t, b, key))
				require.NoError(t, edit(t, b, key+".sliding"))
				requireLeft(t, b, key, left)
				requireLeft(t, b, key+".sliding", time.Minute)
			}
		}
	})
}

// A server raises a TTL to the LimitMarkerTTL of a bucket with a history, so it keeps the message after
// the deadline.
func TestEditShortlyBeforeTheDeadline(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{History: 5, LimitMarkerTTL: time.Minute})
		for key, edit := range editors {
			for _, pause := range []time.Duration{0, 30 * time.Second, 58 * time.Second, 2 * time.Minute} {
				began := time.Now()
				require.NoError(t, errOf(b.Create(ctx, key, []byte("0"), kv.KeyTTL(time.Minute))))
				require.Less(t, time.Since(began), time.Second, "no limit marker is due")
				time.Sleep(59 * time.Second)
				require.NoError(t, edit(t, b, key, kv.KeyTTL(time.Minute), kv.KeepTTL()))
				time.Sleep(500 * time.Millisecond)
				require.NoError(t, edit(t, b, key))
				time.Sleep(600*time.Millisecond + pause)
				require.ErrorIs(t, errOf(b.Get(ctx, key)), kv.ErrKeyNotFound)
			}
		}
	})
}

func TestEditKeepsATTLThatStartsAtTheCommit(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{})
		require.NoError(t, errOf(b.Transact(t.Context(), func(tx *kv.Tx) error {
			defer time.Sleep(10 * time.Second)
			return errors.Join(tx.Put("k", nil, kv.KeyTTL(time.Minute)), tx.Edit("k", setOne))
		})))
		requireLeft(t, b, "k", time.Minute)
	})
}

func TestRevertRestoresTheDeadline(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		b := bucket(t, db, kv.Config{History: 5})
		for key, revert := range map[string]func(key string, revision uint64) error{
			"plain": func(key string, revision uint64) error { return errOf(b.Revert(t.Context(), key, revision)) },
			"transaction": func(key string, revision uint64) error {
				return errOf(b.Transact(t.Context(), func(tx *kv.Tx) error { return tx.Revert(key, revision) }))
			},
		} {
			good := put(t, b, key, "good", kv.KeyTTL(time.Minute))
			time.Sleep(10 * time.Second)
			put(t, b, key, "bad")
			require.NoError(t, revert(key, good))
			requireLeft(t, b, key, 50*time.Second)
		}
	})
}

func TestUpdateDestroysNothingThatItOmits(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{History: 5, TTL: time.Hour})
		put(t, b, "k", "1")
		put(t, b, "k", "2")

		omitted := kv.Config{Bucket: "b", History: 1}
		require.ErrorIs(t, errOf(db.UpdateBucket(ctx, omitted)), kv.ErrInvalidConfig)
		require.ErrorContains(t, errOf(db.CreateOrUpdateBucket(ctx, omitted)), "kv.Forever")
		requireLeft(t, b, "k", time.Hour)

		require.NoError(t, errOf(db.CreateOrUpdateBucket(ctx, kv.Config{Bucket: "b", TTL: kv.Forever})))
		require.Zero(t, b.Config().TTL)
		requireLeft(t, b, "k", 0)
		history, err := b.History(ctx, "k")
		require.NoError(t, err)
		require.Len(t, history, 2)

		require.NoError(t, errOf(db.CreateBucket(ctx, kv.Config{Bucket: "b", History: 5, TTL: kv.Forever})))
		require.NoError(t, errOf(db.UpdateBucket(ctx, omitted)))
		require.EqualValues(t, 1, b.Config().History)
	})
}

// No notice tells a database of the update of a plain client, so its cache has the old settings.
func TestUpdateKeepsTheSettingsOfTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, js := t.Context(), startServer(t)
		db := openCluster(t, js)
		b := bucket(t, db, kv.Config{})
		stream, err := js.Stream(ctx, "KV_b")
		require.NoError(t, err)
		changed := stream.CachedInfo().Config
		changed.MaxMsgsPerSubject = 9
		changed.MaxAge = time.Hour
		require.NoError(t, errOf(js.UpdateStream(ctx, changed)))

		require.ErrorIs(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "b"})), kv.ErrInvalidConfig)
		require.NoError(t, errOf(db.UpdateBucket(ctx, kv.Config{Bucket: "b", TTL: time.Hour})))
		require.EqualValues(t, 9, b.Config().History)
	})
}

func TestUpdateOfAClientResetsWhatItOmits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, js := range []jetstream.KeyValueManager{startServer(t), natskv.New(kv.New())} {
			require.NoError(t, errOf(js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b", History: 5, TTL: time.Hour})))
			b, err := js.UpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
			require.NoError(t, err)
			status, err := b.Status(t.Context())
			require.NoError(t, err)
			require.EqualValues(t, 1, status.History())
			require.Zero(t, status.TTL())
		}
	})
}
