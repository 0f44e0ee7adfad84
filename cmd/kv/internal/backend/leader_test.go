package backend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
)

func TestOnlyCurrentLeaderConfirmsReplica(t *testing.T) {
	const recent, silent, never = 500 * time.Millisecond, 5 * time.Second, 0
	for name, c := range map[string]struct {
		leader        string
		b, c, elapsed time.Duration
		want          bool
	}{
		"all peers are heard":             {"a", recent, recent, 0, true},
		"no leader":                       {"", recent, recent, 0, false},
		"a peer responds":                 {"b", recent, recent, 0, false},
		"isolated":                        {"a", silent, silent, time.Minute, false},
		"peers were never heard":          {"a", never, never, time.Second, false},
		"a silent peer may have won":      {"a", recent, silent, recent / 2, false},
		"a majority was heard afterwards": {"a", recent, silent, 2 * recent, true},
	} {
		peers := []*jetstream.PeerInfo{{Name: "b", Active: c.b}, {Name: "c", Active: c.c}}
		assert.Equal(t, c.want, isFromLeader(&jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: c.leader, Replicas: peers}}, c.elapsed), name)
	}
}
