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
