package natstest

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/typed"
)

// The mirror allows no TTLs, but the writes reach the origin, which does.
func TestEditThroughAMirrorKeepsTheDeadline(t *testing.T) {
	onCluster(t, func(c *clusterTest) {
		origin, err := c.plain.CreateKeyValue(c.ctx, jetstream.KeyValueConfig{Bucket: "b", LimitMarkerTTL: time.Minute})
		require.NoError(c, err)
		_, err = c.plain.CreateStream(c.ctx, jetstream.StreamConfig{
			Name: "KV_m", MaxMsgsPerSubject: 1, AllowDirect: true,
			Mirror: &jetstream.StreamSource{
				Name: "KV_b", SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "$KV.b.>", Destination: "$KV.m.>"}},
			},
		})
		require.NoError(c, err)
		mirror, err := c.plain.KeyValue(c.ctx, "m")
		require.NoError(c, err)
		require.NoError(c, errOf(origin.Create(c.ctx, "session", []byte("1"), jetstream.KeyTTL(time.Minute))))
		require.NoError(c, errOf(origin.Create(c.ctx, "permanent", []byte("1"))))
		time.Sleep(10 * time.Second)

		count := func(old typed.Entry[int]) (int, error) { return old.Value + 1, nil }
		wrapped := typed.New[int](struct{ jetstream.KeyValue }{mirror})
		require.ErrorIs(c, errOf(wrapped.Edit(c.ctx, "session", count)), errors.ErrUnsupported)
		require.NoError(c, errOf(wrapped.Edit(c.ctx, "permanent", count)))
		require.NoError(c, errOf(typed.New[int](mirror).Edit(c.ctx, "session", count)))
		history, err := origin.History(c.ctx, "session") // the mirror could answer a Get
		require.NoError(c, err)
		require.Equal(c, "2", string(history[0].Value()))

		time.Sleep(time.Minute)
		keys, err := origin.Keys(c.ctx)
		require.NoError(c, err)
		require.Equal(c, []string{"permanent"}, keys)
	})
}
