package replica

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
)

func TestWritePrefix(t *testing.T) {
	plain := &jetstream.StreamConfig{Name: "KV_b"}
	mirror := &jetstream.StreamConfig{Name: "KV_b", Mirror: &jetstream.StreamSource{Name: "KV_o"}}
	external := &jetstream.StreamConfig{Name: "KV_b", Mirror: &jetstream.StreamSource{
		Name: "KV_o", External: &jetstream.ExternalStream{APIPrefix: "$JS.hub.API"},
	}}
	assert.Equal(t, "$KV.b.", WritePrefix(plain, jetstream.JetStreamOptions{}))
	assert.Equal(t, "$KV.b.", WritePrefix(plain, jetstream.JetStreamOptions{APIPrefix: "$JS.API"}))
	assert.Equal(t, "acc.$KV.b.", WritePrefix(plain, jetstream.JetStreamOptions{APIPrefix: "acc."}))
	assert.Equal(t, "$JS.hub.API.$KV.b.", WritePrefix(plain, jetstream.JetStreamOptions{Domain: "hub"}))
	assert.Equal(t, "$KV.o.", WritePrefix(mirror, jetstream.JetStreamOptions{}))
	assert.Equal(t, "$JS.hub.API.$KV.o.", WritePrefix(external, jetstream.JetStreamOptions{Domain: "leaf"}))
}
