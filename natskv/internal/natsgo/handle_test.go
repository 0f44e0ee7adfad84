package natsgo_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/internal/testutil"
)

// HandleOf reads unexported fields of the client. This test fails when they change.
func TestHandleOf(t *testing.T) {
	db := kv.New()
	require.Nil(t, natsgo.HandleOf(testutil.NewBucket(t, db, jetstream.KeyValueConfig{})))
	nc, _ := testutil.Connect(t, db)
	js, err := jetstream.NewWithDomain(nc, "hub")
	require.NoError(t, err)
	b, err := js.KeyValue(t.Context(), "B")
	require.NoError(t, err)

	h := natsgo.HandleOf(b)
	require.NotNil(t, h)
	want := natsgo.Handle{JetStream: js, Stream: "KV_B", ReadPrefix: "$KV.B.", WritePrefix: "$JS.hub.API.$KV.B."}
	require.Equal(t, want, *h)
	require.Nil(t, natsgo.HandleOf(&struct{ jetstream.KeyValue }{b}))
}
