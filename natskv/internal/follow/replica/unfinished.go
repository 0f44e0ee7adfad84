package replica

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A stream can end inside an atomic batch for longer than it takes to store one. The replicator must
// then decide whether to publish that part, or to wait for the rest:
//
//   - With one replica, a full server has dropped the rest. And a server before 2.12 stores the
//     headers of a batch like any others. The part is all there is, so it is published after maxHold.
//   - A cluster commits a batch whole before any member stores it. But a leader whose disk is full
//     can forget its last writes, and continue to respond until the next write deposes it. Its
//     successor has the rest, so the replicator waits, and tells its callers why.
//
// That next write may never come, because transactions wait too. So after settleTimeout, the
// replicator of an owner asks the leader to step down.
//
// The stream of a cluster can also have a part from when it had one replica, or older servers. So
// the part is published if the leader was elected after its last message. That includes the full
// server if it is elected again, because only a restart gives it the forgotten writes.

// maxBatchPause is the longest pause between two requests for the end of a batch.
const maxBatchPause = time.Second

// ErrLeaderLacksWrites is why a replicator waits for the next leader.
var ErrLeaderLacksWrites = errors.New("the leader of the bucket lacks its last writes, or the end of an atomic batch, " +
	"as when its disk is full or slow. If it is full, make room, and restart that server")

// A stallError is ErrLeaderLacksWrites with the name of the server, because the leader changes.
type stallError struct{ server string }

func (e stallError) Error() string { return ErrLeaderLacksWrites.Error() + " (" + e.server + ")" }
func (e stallError) Unwrap() error { return ErrLeaderLacksWrites }

// Stall returns an error that matches ErrLeaderLacksWrites while the replicator waits for that
// reason, and otherwise nil.
func (r *Replicator) Stall() error { return r.snapshot().stall }

// noteStall records whether the server of an info has lacked writes for maxHold. Only the leader of
// a cluster counts: a member without a leader can lag, and a single server has no successor.
func (s *session) noteStall(info *jetstream.StreamInfo, lacksWrites bool) {
	var stall error
	if lacksWrites && isReplicated(info) && !isLeaderless(info) {
		stall = stallError{info.Cluster.Leader}
	}
	if stall != s.Stall() {
		s.update(func(st *status) { st.stall = stall })
	}
}

// deposeLeader asks the leader of the stream to step down. Without the permission, the stall lasts
// until another client writes, or an operator restarts that server.
func (s *session) deposeLeader(ctx context.Context) {
	s.log.Warn(s.kind()+": asking the leader to step down", "reason", s.Stall())
	ctx, cancel := context.WithTimeout(ctx, s.timing.request)
	defer cancel()
	subject := APIPrefix(s.js.Options()) + ".STREAM.LEADER.STEPDOWN." + s.link.stream
	request := map[string]any{"placement": map[string]string{"preferred": successorOf(s.info)}}
	_, _ = s.js.Conn().RequestWithContext(ctx, subject, broker.JSON(request)) // the next check shows the result
}

// successorOf returns the member that should replace the leader, or "" to let the leader choose.
//
// Several databases can ask at the same time, so a request can reach the successor. If that stepped
// down too, it could hand the stream back to the full server. All databases therefore name the same
// member, and a leader rejects a request that names itself.
func successorOf(info *jetstream.StreamInfo) (name string) {
	if !isReplicated(info) {
		return ""
	}
	for _, peer := range info.Cluster.Replicas {
		if peer.Current && !peer.Offline && (name == "" || peer.Name < name) {
			name = peer.Name
		}
	}
	return name
}

// lacksEndOfBatch reports whether a full replica of a replicated stream has received only a part of
// a batch. It then must not conclude from a consumer without pending messages that the rest was
// removed, because a full leader can report those revisions in an info, and forget them a moment
// later. A heartbeat tells the two apart: a consumer reads past removed revisions, but not past the
// end of its stream.
func (s *session) lacksEndOfBatch() (lacks bool) {
	if !isReplicated(s.info) || s.layout.partial {
		return false
	}
	s.applier.withHoles(func(g *holeTracker) { lacks = g.batches.isInside(g.received) })
	return lacks
}

// overdueBefore returns the server's time before which a batch should have been stored whole.
func overdueBefore(info *jetstream.StreamInfo) int64 { return info.TimeStamp.Add(-maxHold).UnixNano() }

// tornBefore returns the server's time before which the last message of a stream must have been
// written, so that the rest of its batch will never come.
func tornBefore(info *jetstream.StreamInfo) int64 {
	if info.Config.Replicas <= 1 || !info.Config.AllowAtomicPublish {
		return overdueBefore(info)
	}
	if info.Cluster == nil || info.Cluster.LeaderSince == nil {
		return 0
	}
	return min(overdueBefore(info), info.Cluster.LeaderSince.UnixNano())
}

// settlePause returns how long the feed may be silent before settle asks for another stream info.
// The wait for the end of a batch backs off, by a quarter of the silence so far.
func (t *holeTracker) settlePause(now time.Time) time.Duration {
	if !t.batches.isInside(t.received) {
		return holeSilence
	}
	return min(max(now.Sub(t.lastArrival)/4, holeSilence), maxBatchPause)
}
