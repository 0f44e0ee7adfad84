package manual

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

func TestOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		db := natskvtest.Cluster(t, faults.Nth(1, "Create order.*", faults.LoseAnswer))
		orders, err := db.CreateBucket(ctx, kv.Config{Bucket: "orders", TTL: 24 * time.Hour})
		require.NoError(t, err)

		_, err = orders.Create(ctx, "order.1", []byte("tea"))
		require.ErrorIs(t, err, kv.ErrOutcomeUnknown)
		_, err = orders.Create(ctx, "order.1", []byte("tea"))
		require.ErrorIs(t, err, kv.ErrKeyExists) // the first attempt was applied

		time.Sleep(24 * time.Hour) // takes no real time
		_, err = orders.Get(ctx, "order.1")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
	})
}
