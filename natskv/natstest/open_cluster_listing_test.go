package natstest

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestClusterListsRenewedKeys(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		const sessions, ttl = 12, 4 * time.Second
		cfg := kv.Config{TTL: ttl}
		reader, writer := c.bucket(cfg), c.bucket(cfg)
		var want, listed []string
		for i := range sessions {
			want = append(want, fmt.Sprintf("s.%02d", i))
		}
		renew := func() {
			for _, key := range want {
				c.put(writer, key, "ann")
			}
		}
		renew()
		c.put(writer, "z.abandoned", "bob")
		c.put(writer, "z.recreated", "bob")
		time.Sleep(time.Second)
		for e, err := range reader.Entries(c.ctx, ">") {
			require.NoError(c, err)
			listed = append(listed, e.Key)
			renew()
			time.Sleep(time.Second)
			if len(listed) >= sessions/2 {
				c.put(writer, "z.recreated", "eve")
			}
		}
		require.Equal(c, want, listed)
	})
}

func TestClusterLoadLeavesAnErasedKeyErased(t *testing.T) {
	for name, maxBytes := range map[string]int64{"empty": 100 << 20, "full": 400 << 10} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(c *clusterTest) {
				cfg := kv.Config{MaxBytes: maxBytes, Evict: true}
				b, other := c.bucket(cfg), c.bucket(cfg)
				secret := c.put(b, "user.0", "private")
				c.put(b, "user.1", "mine")
				for i := range 10 {
					require.NoError(c, errOf(b.Put(c.ctx, fmt.Sprint("other.", i), make([]byte, 20<<10))))
				}
				_, err := b.Load(c.ctx, func(yield func(string, []byte) bool) {
					for i := 0; i < 1900 && yield(fmt.Sprint("user.", i), []byte("default")); i++ {
						if i == 1001 {
							require.NoError(c, errOf(other.Erase(c.ctx, "user.0", secret)))
						}
					}
				}, kv.KeepExisting())
				require.NoError(c, err)
				values := c.values(b)
				require.NotContains(c, values, "user.0")
				require.Equal(c, "mine", values["user.1"])
			})
		})
	}
}
