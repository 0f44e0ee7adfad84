package cluster

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// A catchUpBlock loses the requests of replicas for the messages that they lack. Raft is not
// affected, so the leader reports them as current.
type catchUpBlock struct{ hasLost, isLifted atomic.Bool }

func (b *catchUpBlock) edit(traffic []byte) []byte {
	request := []byte("MSG $JSC.SYNC.")
	if b.isLifted.Load() || !bytes.Contains(traffic, request) {
		return traffic
	}
	b.hasLost.Store(true)
	return bytes.ReplaceAll(traffic, request, []byte("MSG $JSC.LOST."))
}

// blockCatchUp restarts the servers, because only an unused link can get an editor.
func (c *network) blockCatchUp(t *testing.T) *catchUpBlock {
	block := new(catchUpBlock)
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range c.Nodes {
		for _, link := range c.Routes(n) {
			link.Sever()
			link.EditRequests = block.edit
			link.EditResponses = block.edit
			link.Release() // its lock publishes the editors
		}
	}
	c.restart(t)
	return block
}

func bucketWithKeys(t *testing.T, name string, keys int) *kv.Bucket {
	b := ensureBucket(t, kv.New(), kv.Config{Bucket: name})
	for i := range keys {
		require.NoError(t, errorOf(b.Put(t.Context(), fmt.Sprint("k", i), nil)))
	}
	return b
}

func TestMoveSurvivesLossOfLeader(t *testing.T) {
	t.Parallel()
	const keys = 100
	const blocked = 3 * time.Second // a replica repeats its request after five
	c := startNetwork(t, 3)
	block := c.blockCatchUp(t)
	ctx, db, source := patient(t), open(t, c.js), bucketWithKeys(t, "b", keys)
	moved := make(chan error, 1)
	go func() { // a restarted cluster can reject the first attempts
		moved <- loopback.Retry(ctx, func(context.Context) error { return natskv.Move(ctx, db, source) })
	}()

	await(t, "a replica has requested the messages", block.hasLost.Load)
	select {
	case err := <-moved:
		t.Fatalf("Move has returned %v while only the leader stores the messages", err)
	case <-time.After(blocked):
	}
	block.isLifted.Store(true)
	require.NoError(t, <-moved)

	old := c.leader(t, "b")
	c.Nodes[old].Kill()
	await(t, "another server leads", func() bool { return c.leader(t, "b") != old })
	assert.EqualValues(t, keys, c.info(t, "b").State.Msgs)
}

func TestMoveToReplicas(t *testing.T) {
	testsize.SkipIfShort(t, "starts server processes")
	t.Parallel()
	servers, err := loopback.Start(patient(t), 3, t.TempDir(), *program, "no_auth_user: app",
		`accounts { APP { jetstream { max_consumers: 1 }, users: [{ user: app, password: app },
			{ user: mover, password: mover, permissions { publish { deny: "$JS.API.CONSUMER.>" } } }] } }`)
	require.NoError(t, err)
	t.Cleanup(servers.Close)
	c := &network{servers, connect(t, servers.URL(0))}

	for name, test := range map[string]struct {
		user         string
		keys, erased int
	}{
		"empty":            {user: "app"},
		"all-erased":       {user: "app", keys: 3, erased: 3},
		"newest-erased":    {user: "app", keys: 5, erased: 3},
		"consumers-denied": {user: "mover", keys: 3},
	} {
		t.Run(name, func(t *testing.T) {
			source := bucketWithKeys(t, name, test.keys)
			for i := range test.erased {
				require.NoError(t, errorOf(source.Delete(t.Context(), fmt.Sprint("k", i))))
			}
			require.NoError(t, source.PurgeDeletes(t.Context(), 0))
			db := open(t, connect(t, c.URL(1), nats.UserInfo(test.user, test.user)))
			eventually(t, func(context.Context) error { return natskv.Move(patient(t), db, source) })

			info := c.info(t, name)
			assert.Equal(t, 3, info.Config.Replicas)
			assert.EqualValues(t, test.keys-test.erased, info.State.Msgs)
			assert.EqualValues(t, test.keys+test.erased, info.State.LastSeq)
			await(t, "no consumer is left", func() bool { return c.info(t, name).State.Consumers == 0 })
		})
	}
}
