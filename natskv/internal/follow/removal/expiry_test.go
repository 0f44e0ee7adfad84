package removal

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/store"
)

// If a late server has removed one message, that need not be the one with the earliest deadline.
func TestRemovalsFollowWholeSeconds(t *testing.T) {
	start := time.Now()
	at := func(milliseconds time.Duration) int64 { return start.Add(milliseconds * time.Millisecond).UnixNano() }
	target, err := kv.New().NewReplica(t.Context(), kv.Config{Bucket: "b"}, nil)
	require.NoError(t, err)
	defer target.Close()
	require.NoError(t, target.Apply(&kv.ReplicaPart{Records: []store.Replayed{
		{Revision: 1, Operation: store.Put, Key: "second", Created: at(0), Deadline: at(1100)},
		{Revision: 2, Operation: store.Put, Key: "first", Created: at(500), Deadline: at(1500)},
		{Revision: 3, Operation: store.Put, Key: "third", Created: at(600), Deadline: at(1700)},
	}}))
	engine := inside.KV.EngineOf(target.Bucket())
	assert.Equal(t, []uint64{2}, RevisionsOf(firstToExpire(engine, engine.ExpiredBy(at(1700)), 1)))
}
