package kvexpvar_test

import (
	"encoding/json"
	"expvar"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvexpvar"
)

func Example() {
	db := kv.New()
	kvexpvar.Publish("kv", db)

	// All metrics, with those of the disk or the cluster:
	expvar.Publish("kv_metrics", expvar.Func(func() any { return db.Metrics() }))
}

func TestVar(t *testing.T) {
	db := kv.New()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "settings", History: 3})
	require.NoError(t, err)
	v := kvexpvar.Var(db)
	for _, key := range []string{"a", "b", "b"} {
		_, err := b.PutString(t.Context(), key, "1")
		require.NoError(t, err)
	}
	_, err = b.Delete(t.Context(), "a")
	require.NoError(t, err)

	var stats map[string]kvexpvar.Stats
	require.NoError(t, json.Unmarshal([]byte(v.String()), &stats))
	require.Equal(t, map[string]kvexpvar.Stats{"settings": {Keys: 1, Markers: 1, Revisions: 4, Writes: 4, Bytes: 7}}, stats)

	require.NoError(t, db.Close())
	require.Equal(t, "{}", v.String())
}
