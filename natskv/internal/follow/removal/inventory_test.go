package removal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/store"
)

// The feed can apply a purge between a check's stream info and its inventory. If the marker has no
// rollup header, the server retains the purged revisions, and only the marker explains their
// absence.
func TestInventoryKnowsLaterPurges(t *testing.T) {
	target, err := kv.New().NewReplica(t.Context(), kv.Config{Bucket: "b", History: 3}, nil)
	require.NoError(t, err)
	defer target.Close()
	require.NoError(t, target.Apply(&kv.ReplicaPart{Records: []store.Replayed{
		{Revision: 1, Operation: store.Put, Key: "purged", Created: 1},
		{Revision: 2, Operation: store.Put, Key: "kept", Created: 2},
		{Revision: 3, Operation: store.Put, Key: "later", Created: 3},
		{Revision: 4, Operation: store.Purge, Key: "purged", Created: 4},
	}}))
	local := InventoryOf(inside.KV.EngineOf(target.Bucket()), 2)
	require.Equal(t, []uint64{2}, local.Revisions)
	require.Empty(t, local.deleted)
	require.Equal(t, map[string]uint64{"purged": 4}, local.Purged)
}
