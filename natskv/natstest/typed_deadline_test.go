package natstest

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/typed"
)

func TestTypedEditKeepsADeadlineOnAServer(t *testing.T) {
	errEnded := errors.New("the session has ended")
	count := func(old typed.Entry[int]) (int, error) {
		if old.KeyValueEntry == nil {
			return 0, errEnded
		}
		return old.Value + 1, nil
	}
	onCluster(t, func(c *clusterTest) {
		plain, err := c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "sessions", History: 5, LimitMarkerTTL: 10 * time.Second})
		require.NoError(c, err)
		b := typed.New[int](plain)
		_, err = b.Create(c.ctx, "ann", 0, jetstream.KeyTTL(time.Minute))
		require.NoError(c, err)
		start := time.Now()
		for err == nil {
			require.Less(c, time.Since(start), time.Minute, "the edits have extended the session")
			time.Sleep(7 * time.Second)
			_, err = b.Edit(c.ctx, "ann", count)
		}
		require.ErrorIs(c, err, errEnded)
		require.GreaterOrEqual(c, time.Since(start), time.Minute)
	})
}
