package cluster

import (
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// An account with space for one replica gets an error, and never a bucket without replication.
func TestLimitedAccount(t *testing.T) {
	testsize.SkipIfShort(t, "starts server processes")
	t.Parallel()
	const size = 400 << 10
	ctx := patient(t)
	servers, err := loopback.Start(ctx, 3, t.TempDir(), *program, "no_auth_user: app",
		"accounts { APP { jetstream { max_file: 1MB }, limits { max_subscriptions: 50 }, users: [{ user: app, password: app }] } }")
	require.NoError(t, err)
	t.Cleanup(servers.Close)
	js := connect(t, servers.URL(0))
	db := open(t, js)

	reserving := kv.Config{Bucket: "reserving", MaxBytes: size}
	large := ensureBucket(t, kv.New(), kv.Config{Bucket: "large"})
	require.NoError(t, errorOf(large.Put(ctx, "k", make([]byte, size))))
	for _, create := range []func() error{
		func() error { return errorOf(db.CreateBucket(ctx, reserving)) },
		func() error { return natskv.Move(ctx, db, ensureBucket(t, kv.New(), reserving)) },
		func() error { return natskv.Move(ctx, db, large) },
	} {
		err := create()
		require.ErrorContains(t, err, "max_file")
		require.ErrorContains(t, err, "ClusterReplicas")
		await(t, "no stream is left", func() bool {
			names, err := db.BucketNames(ctx)
			return err == nil && len(names) == 0
		})
	}
	ensureBucket(t, open(t, connect(t, servers.URL(1)), natskv.ClusterReplicas(1)), reserving)

	var taken []*nats.Subscription
	for js.Conn().LastError() == nil {
		sub, err := js.Conn().SubscribeSync("taken")
		require.NoError(t, err)
		require.NoError(t, js.Conn().FlushWithContext(ctx))
		taken = append(taken, sub)
	}
	assert.ErrorIs(t, errorOf(db.Bucket(ctx, reserving.Bucket)), nats.ErrMaxSubscriptionsExceeded)
	for _, sub := range taken {
		require.NoError(t, sub.Unsubscribe())
	}
	assert.NoError(t, errorOf(ensureBucket(t, db, reserving).Put(ctx, "k", nil)))
}
