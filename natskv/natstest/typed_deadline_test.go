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
		cfg := jetstream.KeyValueConfig{Bucket: "sessions", History: 5}
		stale, err := c.plain.CreateKeyValue(c.ctx, cfg) // this handle predates the TTLs
		require.NoError(c, err)
		b, wrapped := typed.New[int](stale), typed.New[int](struct{ jetstream.KeyValue }{stale})
		_, err = b.Put(c.ctx, "permanent", 0)
		require.NoError(c, err)
		editPermanent := func() {
			for _, b := range []*typed.Bucket[int]{b, wrapped} {
				_, err := b.Edit(c.ctx, "permanent", count)
				require.NoError(c, err)
			}
		}
		editPermanent()

		cfg.LimitMarkerTTL = 10 * time.Second
		current, err := c.plain.UpdateKeyValue(c.ctx, cfg)
		require.NoError(c, err)
		_, err = current.Create(c.ctx, "ann", []byte("0"), jetstream.KeyTTL(time.Minute))
		require.NoError(c, err)
		editPermanent()
		_, wrappedErr := wrapped.Edit(c.ctx, "ann", count)
		require.ErrorIs(c, wrappedErr, errors.ErrUnsupported)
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
