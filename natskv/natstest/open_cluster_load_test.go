package natstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestClusterLoadIntoACache(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		b := c.bucket(kv.Config{History: 5, MaxBytes: 16 << 10, Evict: true})
		load := func(from, to int) int {
			n, err := b.Load(c.ctx, func(yield func(string, []byte) bool) {
				for i := from; i < to && yield(fmt.Sprint("k.", i), make([]byte, 100)); i++ {
				}
			}, kv.OnlyChanges())
			require.NoError(c, err)
			return n
		}
		requireKeys := func(from, to int) {
			time.Sleep(3 * time.Second)
			values := c.values(b)
			for i := from; i < to; i++ {
				require.Contains(c, values, fmt.Sprint("k.", i))
			}
		}
		load(0, 30)
		for i := range 4 {
			require.NoError(c, errOf(b.Put(c.ctx, fmt.Sprint("other.", i), make([]byte, 1800))))
		}
		requireKeys(0, 30)
		require.Equal(c, 50, load(0, 50))
		requireKeys(0, 50)

		require.Equal(c, 400, load(100, 500))
		requireKeys(460, 500)
		c.put(b, "k.0", "again")
		require.ErrorIs(c, errOf(b.RevertAll(c.ctx, "k.0", 30)), kv.ErrHistoryTrimmed)
	})
}
