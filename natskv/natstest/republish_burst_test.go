package natstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

var toChanges = &jetstream.RePublish{Source: "$KV.B.>", Destination: "changes.>"}

// A burst of writes to one key is republished completely.
func TestRepublishBurst(t *testing.T) {
	const writes = 10_000
	for name, open := range doors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := open(t)
				cfg := jetstream.KeyValueConfig{Bucket: "B", RePublish: toChanges, Storage: jetstream.MemoryStorage}
				_, err := js.CreateKeyValue(t.Context(), cfg)
				require.NoError(t, err)
				changes := make(chan *nats.Msg, writes)
				_, err = js.Conn().ChanSubscribe("changes.>", changes)
				require.NoError(t, err)
				for range writes {
					require.NoError(t, js.Conn().Publish("$KV.B.k", []byte("v")))
				}
				synctest.Wait()
				require.Len(t, changes, writes)
				for i := range writes {
					require.Equal(t, fmt.Sprint(i), (<-changes).Header.Get(jetstream.LastSequenceHeader))
				}
			})
		})
	}
}

// Nats-Last-Sequence is the previous revision of the key only while the bucket holds it.
func TestRepublishLastSequence(t *testing.T) {
	t.Parallel()
	for _, markerTTL := range []time.Duration{0, time.Second} {
		t.Run(fmt.Sprint("LimitMarkerTTL=", markerTTL), func(t *testing.T) { // a server expires by the real clock
			t.Parallel()
			want := lastSequences(t, connect(t), markerTTL)
			require.GreaterOrEqual(t, len(want), 6)
			require.Equal(t, want, lastSequences(t, overConnection(t), markerTTL))
		})
	}
}

func lastSequences(t *testing.T, js jetstream.JetStream, markerTTL time.Duration) (results []string) {
	ctx := t.Context()
	changes := make(chan *nats.Msg, 100)
	_, err := js.Conn().ChanSubscribe("changes.>", changes)
	require.NoError(t, err)
	cfg := jetstream.KeyValueConfig{Bucket: "B", RePublish: toChanges, TTL: time.Second, LimitMarkerTTL: markerTTL}
	b, err := js.CreateKeyValue(ctx, cfg)
	require.NoError(t, err)
	stream, err := js.Stream(ctx, "KV_B")
	require.NoError(t, err)

	putValue(t, b, "k")
	require.Eventually(t, func() bool {
		status, err := b.Status(ctx)
		return err == nil && status.Values() == 0
	}, time.Minute, 50*time.Millisecond)
	cfg.TTL = time.Hour
	_, err = js.UpdateKeyValue(ctx, cfg)
	require.NoError(t, err)
	putValue(t, b, "k") // after expiry
	require.NoError(t, b.Delete(ctx, "k"))
	putValue(t, b, "k") // after a marker
	require.NoError(t, b.Delete(ctx, "k"))
	require.NoError(t, b.PurgeDeletes(ctx, jetstream.DeleteMarkersOlderThan(-1)))
	putValue(t, b, "k") // after the marker was removed
	require.NoError(t, stream.Purge(ctx))
	last, err := b.Put(ctx, "k", nil) // after the stream was purged
	require.NoError(t, err)
	for range last {
		h := (<-changes).Header
		results = append(results, fmt.Sprintln(h.Get(jetstream.SequenceHeader), h.Get(jetstream.LastSequenceHeader), h.Get(jetstream.MarkerReasonHeader)))
	}
	return results
}
