package natsgo_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/natskvtest"
)

// This fails if the client renames the fields that Conn reads.
func TestConn(t *testing.T) {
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
