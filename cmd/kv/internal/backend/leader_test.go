package backend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// Package onserver tests the rule. This tests that it gets the peers of a stream info.
func TestOnlyCurrentLeaderConfirmsReplica(t *testing.T) {
	for silence, want := range map[time.Duration]bool{500 * time.Millisecond: true, time.Minute: false} {
		peers := []*jetstream.PeerInfo{{Name: "b", Active: silence}, {Name: "c", Active: silence}}
		info := &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: "a", Replicas: peers}}
		require.Equal(t, want, groupOf(info).IsFromLeader(0), silence)
	}
}
