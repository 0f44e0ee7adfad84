package deadlinetest

import (
	"maps"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/deadlines"
	"github.com/revkv/kv/natskv"
)

func movable(t *testing.T) *kv.Bucket {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "moved"})
	require.NoError(t, err)
	require.NoError(t, errOf(b.Put(t.Context(), key, nil)))
	return b
}

var moveTable = deadlines.Table{
	"Move": func(t *testing.T, env env) deadlines.Call {
		source := movable(t)
		return func(ctx ctx) error { return natskv.Move(ctx, env.DB, source) }
	},
}

// clusterTable has the functions for which the database of the Env is the cluster.
var clusterTable = deadlines.Table{
	"OpenCluster": func(t *testing.T, env env) deadlines.Call {
		js := connect(t, env)
		return func(ctx ctx) error {
			db, err := natskv.OpenCluster(ctx, js)
			if err != nil {
				return err
			}
			return db.Close()
		}
	},
}

func TestMove(t *testing.T) {
	local := maps.Clone(moveTable)
	local["Move from"] = func(t *testing.T, env env) deadlines.Call {
		return func(ctx ctx) error { return natskv.Move(ctx, kv.New(), env.Bucket) }
	}
	local.Run(t, deadlines.Obstacles()...)

	remote := maps.Clone(clusterTable)
	remote["Move to a cluster"] = func(t *testing.T, env env) deadlines.Call {
		cluster, err := natskv.OpenCluster(t.Context(), connect(t, env))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, cluster.Close()) })
		source := movable(t)
		return func(ctx ctx) error { return natskv.Move(ctx, cluster, source) }
	}
	remote.Run(t, connectionObstacles...)
}
