package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A marker that has expired before a move is not on the cluster, where markers otherwise linger.
func TestMoveKeepsADeletionWhoseMarkerHasExpired(t *testing.T) {
	onEachServer(t, func(t *testing.T, js jetstream.JetStream) {
		ctx := t.Context()
		_, source := localBucket(t, kv.Config{Bucket: "B", History: 5, DeleteMarkerTTL: time.Minute},
			kv.PutOp("token", []byte("revoked")), kv.DeleteOp("token"), kv.PutOp("token", []byte("new")))
		time.Sleep(2 * time.Minute)
		target := clusterOn(t, js)
		require.NoError(t, natskv.Move(ctx, target, source))
		b, err := target.Bucket(ctx, "B")
		require.NoError(t, err)

		_, err = b.Undo(ctx, "token", 3)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		revision, err := b.PutString(ctx, "token", "newer")
		require.NoError(t, err)
		_, err = b.Undo(ctx, "token", revision)
		require.NoError(t, err)
	})
}

// The guard of a Create or a Put proves to a later process that the key was new. The Put of a plain
// client has none.
func TestUndoOfACreateInAnotherProcess(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		ctx, js := t.Context(), connect(t)
		first, err := clusterOn(t, js).CreateBucket(ctx, kv.Config{Bucket: "B", History: 2})
		require.NoError(t, err)
		for range 3 {
			_, err = first.PutString(ctx, "busy", "")
			require.NoError(t, err)
		}
		created, err := first.Create(ctx, "created", nil)
		require.NoError(t, err)
		put, err := first.PutString(ctx, "put", "")
		require.NoError(t, err)
		client, err := js.KeyValue(ctx, "B")
		require.NoError(t, err)
		plain, err := client.PutString(ctx, "plain", "")
		require.NoError(t, err)

		second, err := clusterOn(t, js).Bucket(ctx, "B")
		require.NoError(t, err)
		_, err = second.Undo(ctx, "created", created)
		require.NoError(t, err)
		_, err = second.Undo(ctx, "put", put)
		require.NoError(t, err)
		_, err = second.Undo(ctx, "plain", plain)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
		_, err = first.Undo(ctx, "plain", plain) // this process has seen the key arrive
		require.NoError(t, err)
	})
}
