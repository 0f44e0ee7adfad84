package natskvtest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
)

// instance starts one instance of a program, with its own connection to the server.
func instance(t *testing.T, server *kv.DB) (*kv.Bucket, *natskvtest.Link) {
	link := natskvtest.NewLink(t, server)
	db, err := natskv.OpenCluster(t.Context(), link.JetStream(), natskv.FreshReads())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	seats, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "seats"})
	require.NoError(t, err)
	return seats, link
}

func TestLostResponse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := kv.New()
		ann, link := instance(t, server)
		bob, _ := instance(t, server)

		link.LoseResponses()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // takes no real time
		defer cancel()
		_, err := ann.Create(ctx, "seat.1", []byte("ann"))
		require.ErrorIs(t, err, kv.ErrOutcomeUnknown)

		_, err = bob.Create(t.Context(), "seat.1", []byte("bob"))
		require.ErrorIs(t, err, kv.ErrKeyExists) // the write of ann was applied

		link.Restore()
		seat, err := ann.Get(t.Context(), "seat.1") // only with FreshReads does that settle the outcome
		require.NoError(t, err)
		require.Equal(t, "ann", string(seat.Value))
	})
}
