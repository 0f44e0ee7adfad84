package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// infoWithLeader returns the info of a replicated stream. A member without a leader names none.
func infoWithLeader(leader string) *jetstream.StreamInfo {
	return &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{Leader: leader, Replicas: []*jetstream.PeerInfo{{Name: "b"}}}}
}

func TestOnlyALeaderProvesThatAStreamIsShorter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{supervisor: new(supervisor)}
		for _, leader := range []string{"a", "", "", "a"} {
			s.info = infoWithLeader(leader)
			require.ErrorIs(t, s.streamIsShorter(time.Time{}), errBehind)
			time.Sleep(2 * behindTimeout)
		}
		require.ErrorAs(t, s.streamIsShorter(time.Time{}), new(*resyncError))
	})
}

func TestOnlyEarlierWritesProlongTheWaitForAShorterStream(t *testing.T) {
	const step = behindTimeout / 10
	for name, c := range map[string]struct {
		growth uint64        // in each step
		age    time.Duration // of the last write, in the first step
		aging  time.Duration // in each step
		waits  bool
	}{
		"a slow leader":                       {growth: 1, age: time.Second, aging: step, waits: true},
		"a restored stream":                   {age: time.Hour, aging: step},
		"a recreated stream with writers":     {growth: 1},
		"a recreated stream on a slow leader": {growth: 1, age: time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			const clockOffset = time.Hour
			s := &session{supervisor: &supervisor{Replicator: new(Replicator)}, info: new(jetstream.StreamInfo)}
			err := errBehind
			for i := time.Duration(0); i < 100 && err == errBehind; i++ {
				s.info.TimeStamp = time.Now().Add(clockOffset)
				s.info.State.LastTime = s.info.TimeStamp.Add(-c.age - i*c.aging)
				s.info.State.LastSeq = 1 + uint64(i)*c.growth
				err = s.streamIsShorter(time.Time{})
				time.Sleep(step)
			}
			if c.waits {
				require.ErrorIs(t, err, errBehind, name)
			} else {
				require.ErrorAs(t, err, new(*resyncError), name)
			}
		})
	}
}
