package natskv_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/internal/testutil"
	"github.com/revkv/kv/natskv/natskvtest"
)

// These tests of package natsgo need a connection. Beside its internal tests, they would make the
// whole module compile a second time.

// This fails if the client renames the fields that Conn reads.
func TestConnOfABucket(t *testing.T) {
	js := natskvtest.JetStream(t)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "b"})
	require.NoError(t, err)
	type wrapper struct{ jetstream.KeyValue }
	type outer struct{ *wrapper }
	for _, b := range []jetstream.KeyValue{b, wrapper{b}, faults.Wrap(outer{&wrapper{b}})} {
		require.Same(t, js.Conn(), natsgo.Conn(b))
	}

	cycle := new(wrapper)
	cycle.KeyValue = cycle
	for _, b := range []jetstream.KeyValue{nil, wrapper{}, outer{}, cycle, natskvtest.Bucket(t, jetstream.KeyValueConfig{})} {
		require.Nil(t, natsgo.Conn(b))
	}
}

// HandleOf reads unexported fields of the client. This test fails when they change.
func TestHandleOfABucket(t *testing.T) {
	db := kv.New()
	require.Nil(t, natsgo.HandleOf(testutil.NewBucket(t, db, jetstream.KeyValueConfig{})))
	nc, _ := testutil.Connect(t, db)
	js, err := jetstream.NewWithDomain(nc, "hub")
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "B")
	require.NoError(t, err)

	h := natsgo.HandleOf(b)
	require.NotNil(t, h)
	want := natsgo.Handle{JetStream: js, Stream: "KV_B", Opened: h.Opened, ReadPrefix: "$KV.B.", WritePrefix: "$JS.hub.API.$KV.B."}
	require.Equal(t, want, *h)
	require.Equal(t, "KV_B", h.Opened.CachedInfo().Config.Name)
	require.Nil(t, natsgo.HandleOf(&struct{ jetstream.KeyValue }{b}))
}
