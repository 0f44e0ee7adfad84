package natstest

import (
	"context"
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// reserveSeat is an example of a transaction on a cluster.
func reserveSeat(ctx context.Context, js jetstream.JetStream) error {
	db, err := natskv.OpenCluster(ctx, js) // in place of kv.Open(dir)
	if err != nil {
		return err
	}
	defer db.Close()
	seats, err := db.CreateBucket(ctx, kv.Config{Bucket: "seats"})
	if err != nil {
		return err
	}
	_, err = seats.Transact(ctx, func(tx *kv.Tx) error {
		return errors.Join(tx.Create("seat.12", []byte("ann")), tx.PutString("guest.ann", "seat.12"))
	})
	return err
}

func TestClusterExample(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		require.NoError(c, reserveSeat(c.ctx, c.plain))
		assert.ErrorIs(c, reserveSeat(c.ctx, c.plain), kv.ErrKeyExists)
	})
}
