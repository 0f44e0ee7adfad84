package onserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A clientStream is a client's type with a setting that Configure does not know.
type clientStream struct {
	Replicas   int               `json:"num_replicas"`
	History    int64             `json:"max_msgs_per_subject"`
	MaxMsgSize int32             `json:"max_msg_size,omitempty"`
	TTL        time.Duration     `json:"max_age"`
	AllowsTTLs bool              `json:"allow_msg_ttl,omitempty"`
	Metadata   map[string]string `json:"metadata,omitempty"`
}

func TestConfigureFollowsTheKind(t *testing.T) {
	cfg := kv.Config{MaxValueSize: 100, Metadata: map[string]string{"team": "blue"}}
	for kind, want := range map[Kind]clientStream{
		Plain:       {MaxMsgSize: 100, Metadata: map[string]string{"_nats.ver": "2", "team": "blue"}},
		Database:    {MaxMsgSize: 100, Metadata: map[string]string{"_nats.ver": "2", "team": "blue"}},
		NewDatabase: {MaxMsgSize: 100 + Headroom, Metadata: map[string]string{"_nats.ver": "2", "team": "blue", MaxValueKey: "100"}},
	} {
		current := clientStream{Replicas: 3, History: 5, MaxMsgSize: 100, TTL: time.Hour, Metadata: map[string]string{"_nats.ver": "2", "old": "1"}}
		got, err := Configure(current, cfg, kind)
		require.NoError(t, err)
		want.Replicas = 3
		want.History = 1
		assert.Equal(t, want, got, kind)
		assert.Equal(t, map[string]string{"_nats.ver": "2", "old": "1"}, current.Metadata, "the argument is unchanged")
	}
}

func TestConfigureAllowsTheTTLsOfMarkers(t *testing.T) {
	for _, cfg := range []kv.Config{{LimitMarkerTTL: time.Second}, {DeleteMarkerTTL: time.Second}} {
		got, err := Configure(clientStream{}, cfg, Database)
		require.NoError(t, err)
		assert.True(t, got.AllowsTTLs, "%+v", cfg)
	}
}
