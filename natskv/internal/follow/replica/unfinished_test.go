package replica

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
)

func TestOnlyALaterLeaderEndsAReplicatedBatch(t *testing.T) {
	written := time.Unix(1e9, 0)
	earlier, later := written.Add(-time.Minute), written.Add(time.Minute)
	for name, c := range map[string]struct {
		age       time.Duration
		replicas  int
		noBatches bool
		elected   *time.Time
		torn      bool
	}{
		"a single server may still be storing":     {age: maxHold, replicas: 1},
		"a single server has dropped the rest":     {age: time.Hour, replicas: 1, torn: true},
		"old servers have stored only the headers": {age: time.Hour, replicas: 3, noBatches: true, torn: true},
		"the other members have the rest":          {age: time.Hour, replicas: 3, elected: &earlier},
		"a member without a leader has responded":  {age: time.Hour, replicas: 3},
		"replicas were added later":                {age: time.Hour, replicas: 3, elected: &later, torn: true},
	} {
		before := tornBefore(&jetstream.StreamInfo{
			TimeStamp: written.Add(c.age),
			Config:    jetstream.StreamConfig{Replicas: c.replicas, AllowAtomicPublish: !c.noBatches},
			Cluster:   &jetstream.ClusterInfo{LeaderSince: c.elected},
		})
		assert.Equal(t, c.torn, written.UnixNano() < before, name)
	}
}

func TestTheWaitForTheEndOfABatchBacksOff(t *testing.T) {
	began := time.Unix(1e9, 0)
	requestsInAMinute := func(inside bool) (n int) {
		g := newHoleTracker(0, false)
		g.observe(&delivery{revision: 1, arrived: began, batch: batchPlace{"a", inside}})
		for now := began; now.Sub(began) < time.Minute; now = now.Add(g.settlePause(now)) {
			n++
		}
		return n
	}
	assert.Less(t, requestsInAMinute(true), 100)
	assert.EqualValues(t, time.Minute/holeSilence, requestsInAMinute(false))
}

func TestAllDatabasesNameTheSameSuccessor(t *testing.T) {
	a, b := &jetstream.PeerInfo{Name: "a", Current: true}, &jetstream.PeerInfo{Name: "b", Current: true}
	lagging, offline := &jetstream.PeerInfo{Name: "a"}, &jetstream.PeerInfo{Name: "a", Current: true, Offline: true}
	successorAmong := func(peers ...*jetstream.PeerInfo) string {
		return successorOf(&jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Replicas: peers}})
	}
	assert.Equal(t, "a", successorAmong(a, b))
	assert.Equal(t, "a", successorAmong(b, a))
	assert.Equal(t, "b", successorAmong(lagging, b))
	assert.Equal(t, "b", successorAmong(offline, b))
	assert.Empty(t, successorAmong(lagging))
	assert.Empty(t, successorOf(new(jetstream.StreamInfo)))
}

func TestAStallAdvisesToRestartItsServer(t *testing.T) {
	var err error = stallError{"n2"}
	assert.ErrorIs(t, err, ErrLeaderLacksWrites)
	assert.ErrorContains(t, err, "full or slow")
	assert.ErrorContains(t, err, "restart that server (n2)")
}
