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

// Dashboards depend on these names.
func TestNamesInJSON(t *testing.T) {
	text, err := json.Marshal(kvexpvar.Stats{
		Keys: 1, Markers: 2, Revisions: 3, Writes: 4, Bytes: 5, DiskBytes: 6, Watchers: 7, ConditionRejections: 8,
		LimitRejections: 9, Retries: 10, Expired: 11, Evicted: 12, GarbageBytes: 13, AgeSeconds: 14,
	})
	require.NoError(t, err)
	require.JSONEq(t, `{"keys": 1, "markers": 2, "revisions": 3, "writes": 4, "bytes": 5, "disk_bytes": 6, "watchers": 7,
		"condition_rejections": 8, "limit_rejections": 9, "retries": 10, "expired": 11, "evicted": 12, "garbage_bytes": 13,
		"age_seconds": 14}`, string(text))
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
