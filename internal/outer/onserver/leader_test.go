package onserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestOnlyCurrentLeaderConfirmsRead(t *testing.T) {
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
		peers := []Peer{{Name: "b", Active: c.b}, {Name: "c", Active: c.c}}
		assert.Equal(t, c.want, Group{Replicas: 3, Leader: c.leader, Peers: peers}.IsFromLeader(c.elapsed), name)
	}
	assert.True(t, Group{Replicas: 1}.IsFromLeader(0))
	assert.False(t, Group{Replicas: 3}.IsFromLeader(0), "a member that has just started")
}
