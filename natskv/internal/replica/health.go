package replica

import (
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// peerSilence is how long a leader may not have heard from a peer, which responds every second.
const peerSilence = 2500 * time.Millisecond

// Obstacle returns why the copy cannot advance without an operator, or nil.
func (r *Replicator) Obstacle() error {
	if err := r.snapshot().failure; isPermanent(err) {
		return err
	}
	return nil
}

// noteCurrent records that the copy has every write of a stream info. For an owner, the info of a
// server that is cut off does not count, because the others may have accepted later writes.
func (s *session) noteCurrent(info *streamInfo) {
	if s.isOwned() && isCutOff(info.StreamInfo) {
		return
	}
	s.update(func(st *status) { st.advanceCurrent(info.sent) })
}

// isCutOff reports whether an info comes from a server that has lost the majority of its stream.
func isCutOff(info *jetstream.StreamInfo) bool {
	if info.Cluster == nil {
		return false
	}
	silent := 0
	for _, peer := range info.Cluster.Replicas {
		if peer.Offline || peer.Active > peerSilence {
			silent++
		}
	}
	return isLeaderless(info) || 2*silent > len(info.Cluster.Replicas)
}
