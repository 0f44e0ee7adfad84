package natstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// The revisions of writeRevokedToken.
const (
	tokenWritten = 1
	tokenDeleted = 2
)

func writeRevokedToken(t *testing.T, b *kv.Bucket, opts ...kv.DeleteOption) {
	_, err := b.Apply(t.Context(),
		kv.PutOp("token", []byte("revoked")), kv.DeleteOp("token", opts...), kv.PutOp("token", []byte("new")))
	require.NoError(t, err)
}

func requireStaysRevoked(t *testing.T, b *kv.Bucket) {
	_, err := b.GetAt(t.Context(), "token", tokenDeleted)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	_, err = b.ChangesSince(t.Context(), "token", tokenDeleted)
	require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	e, err := b.GetAt(t.Context(), "token", tokenWritten)
	require.NoError(t, err, "the value of the time before the deletion is known")
	require.Equal(t, "revoked", string(e.Value))
}

// expiredMarkers return a database with writeRevokedToken, whose marker has expired.
var expiredMarkers = map[string]func(*testing.T) *kv.DB{
	"KeyTTL": func(t *testing.T) *kv.DB {
		db, b := localBucket(t, kv.Config{History: 5})
		writeRevokedToken(t, b, kv.KeyTTL(time.Minute))
		time.Sleep(2 * time.Minute)
		return db
	},
	"DeleteMarkerTTL": func(t *testing.T) *kv.DB {
		db, b := localBucket(t, kv.Config{History: 5, DeleteMarkerTTL: time.Minute})
		writeRevokedToken(t, b)
		time.Sleep(2 * time.Minute)
		return db
	},
	"setting removed": func(t *testing.T) *kv.DB {
		db, b := localBucket(t, kv.Config{History: 5, DeleteMarkerTTL: time.Minute})
		writeRevokedToken(t, b)
		time.Sleep(2 * time.Minute)
		_, err := db.UpdateBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
		require.NoError(t, err)
		return db
	},
}

func TestDeletionHoldsOnEachRoute(t *testing.T) {
	for name, prepare := range expiredMarkers {
		t.Run(name, func(t *testing.T) {
			onEachRoute(t, func(t *testing.T, arrive func(*kv.DB) *kv.Bucket) { requireStaysRevoked(t, arrive(prepare(t))) })
		})
	}
}

// The replica has the older value from an earlier session, and sees the marker or misses it.
func TestDeletionHoldsInAReplicaThatResumes(t *testing.T) {
	for _, seesMarker := range []bool{false, true} {
		t.Run(fmt.Sprint("sees the marker: ", seesMarker), func(t *testing.T) {
			inServerBubble(t, func(t *testing.T) {
				served, b := localBucket(t, kv.Config{History: 5}, kv.PutOp("token", []byte("revoked")))
				js, dir := serve(t, served), t.TempDir()
				session := func() {
					db := openDirectory(t, dir)
					replicate(t, db, js, "B")
					require.NoError(t, db.Close())
				}
				session()
				_, err := b.Apply(t.Context(), kv.DeleteOp("token", kv.KeyTTL(time.Minute)), kv.PutOp("token", []byte("new")))
				require.NoError(t, err)
				if seesMarker {
					session()
				}
				time.Sleep(2 * time.Minute)
				session()
				requireStaysRevoked(t, bucketIn(t, openDirectory(t, dir)))
			})
		})
	}
}

func TestExpiredMarkerInAServedDirectoryConcernsItsOwnKey(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		db, local := localBucket(t, kv.Config{History: 5, DeleteMarkerTTL: time.Minute})
		const keys = 100
		for i := range keys {
			revoked := fmt.Sprint("revoked.", i)
			putAll(t, local, fmt.Sprint("kept.", i), revoked)
			_, err := local.Delete(t.Context(), revoked)
			require.NoError(t, err)
			putAll(t, local, revoked, fmt.Sprint("kept.", i))
		}
		time.Sleep(2 * time.Minute)

		b := bucketIn(t, clusterOn(t, serve(t, db), natskv.FreshReads()))
		undo := func(key string) error {
			e, err := b.Get(t.Context(), key)
			require.NoError(t, err)
			_, err = b.Undo(t.Context(), key, e.Revision)
			return err
		}
		for i := range keys {
			require.NoError(t, undo(fmt.Sprint("kept.", i)))
			require.ErrorIs(t, undo(fmt.Sprint("revoked.", i)), kv.ErrHistoryTrimmed)
		}
	})
}
