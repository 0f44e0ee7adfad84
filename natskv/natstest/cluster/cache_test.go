package cluster

import (
	"errors"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/proxy"
	"github.com/revkv/kv/natskv"
)

// isCached reports whether database n of a test has a cache.
var isCached = func(n int) bool { return n%2 == 1 }

func init() {
	flag.Func("cache", "the databases of a run that have a cache: `all` or none; by default every other one", func(value string) error {
		if value != "all" && value != "none" {
			return errors.New("it must be all or none")
		}
		isCached = func(int) bool { return value == "all" }
		return nil
	})
}

// cacheIf returns the option for a new cache, or nil.
func cacheIf(t testing.TB, cached bool) natskv.ClusterOption {
	if !cached {
		return nil
	}
	return natskv.ClusterCache(t.TempDir())
}

// A stored copy is loaded before the time of the server is known.
func TestRestartWithASkewedClock(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 1)
	for i, ahead := range []time.Duration{time.Hour, -time.Hour} {
		js := connect(t, c.URL(0), nats.SetCustomDialer(proxy.SkewedDialer{Ahead: ahead}))
		cfg, cache := kv.Config{Bucket: fmt.Sprint("b", i), History: 2}, cacheIf(t, true)
		db := open(t, js, cache)
		b := ensureBucket(t, db, cfg)
		require.NoError(t, errorOf(b.Put(patient(t), "lasting", nil, kv.KeyTTL(30*time.Minute))))
		require.NoError(t, errorOf(b.Put(patient(t), "brief", nil, kv.KeyTTL(time.Second))))
		require.NoError(t, db.Close())
		await(t, "the key expires", func() bool { return c.info(t, cfg.Bucket).State.Msgs == 1 })

		b = ensureBucket(t, open(t, js, cache), cfg)
		require.NoError(t, errorOf(b.Get(t.Context(), "lasting")))
		require.ErrorIs(t, errorOf(b.Get(t.Context(), "brief")), kv.ErrKeyNotFound)
	}
}
