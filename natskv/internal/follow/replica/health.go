package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// peerSilence is how long a leader may not have heard from a peer, which responds every second.
const peerSilence = 2500 * time.Millisecond

// These limits report a stuck cache of an owner within 15 s, and tolerate the loss of a server.
const (
	// maxInterruption is how long sessions may fail. Noticing a lost feed takes up to 4.5 s more.
	maxInterruption = 9 * time.Second

	// maxLag is how old the cache may be during a session. That of a quiet bucket reaches
	// quietInterval, and the loss of the leader then ends the session within 4 s.
	maxLag = quietInterval + 4*time.Second

	// recoveryGrace is the time for a stuck cache to recover, as it does right after an outage.
	recoveryGrace = 750 * time.Millisecond
)

// CheckProgress returns an error if the cache of an owner has not followed the stream for too long.
func (r *Replicator) CheckProgress(ctx context.Context) error {
	if !r.snapshot().isStuck() {
		return nil
	}
	r.requestCheck()
	ctx, cancel := context.WithTimeout(ctx, recoveryGrace)
	defer cancel()
	if err := r.wait(ctx, func(s status) bool { return !s.isStuck() }); err == nil {
		return nil
	}
	s := r.snapshot()
	age := time.Since(s.Current).Round(time.Second)
	return fmt.Errorf("the cache is %v old: %w", age, cmp.Or(s.fatal, s.stall, s.failure, errLagsBehind))
}

var errLagsBehind = errors.New("it does not keep up with the bucket")

func (s status) isStuck() bool {
	if s.Connected {
		return time.Since(s.Current) > maxLag
	}
	return time.Since(s.Since) > maxInterruption
}

// Obstacle returns why the cache cannot advance without an operator, or nil.
func (r *Replicator) Obstacle() error {
	if err := r.snapshot().failure; isPermanent(err) {
		return err
	}
	return nil
}

// noteCurrent records that the cache has every write of a stream info. For an owner, the info of a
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
