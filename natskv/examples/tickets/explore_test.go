package main

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/explore"
)

// Two box offices sell a ticket each, with a fault at each of their calls.
func TestEachOrderGetsOneSeat(t *testing.T) {
	explore.Explore(t, explore.Options{Limit: time.Minute}, func(t *explore.T) {
		open := func(name string) *hall {
			db, err := natskv.OpenCluster(t.Context(), t.JetStream(name))
			require.NoError(t, err)
			t.Cleanup(func() { assert.NoError(t, db.Close()) })
			h, err := openHall(t.Context(), db)
			require.NoError(t, err)
			return h
		}
		north, south := open("north"), open("south")
		var offices sync.WaitGroup
		offices.Go(func() { assert.NoError(t, north.sell(t.Context(), "1")) })
		offices.Go(func() { assert.NoError(t, south.sell(t.Context(), "2")) })
		offices.Wait()
		tickets, err := north.audit(t.Context())
		require.NoError(t, err)
		assert.Equal(t, 2, tickets)
	})
}
