package replica

import (
	"context"
	"time"
)

// Heartbeats and checks make a simulated day cost seconds (BenchmarkTest in module bench). With
// Options.MayRest, the owner promises that the connection loses nothing, and that the stream changes
// only by an expiry or by a request of the owner. Then the feed needs no heartbeats, and a check can
// only find something after a message, a deadline or a call of Stir. In between, the cache rests.

const (
	// restingHeartbeat is the heartbeat with Options.MayRest, because flow control requires one.
	restingHeartbeat = 365 * 24 * time.Hour

	// restAfterDeadline is how long an expired revision prevents a rest while the cache holds it. It
	// covers the server's rounding of TTLs, several checks, and the latest sweep of the owner.
	restAfterDeadline = 2 * time.Minute
)

// Stir ends a rest, and prevents the next one until a check has followed.
func (r *Replicator) Stir() { signal(r.stirred) }

// AwaitActivity waits while the cache rests.
func (r *Replicator) AwaitActivity() {
	_ = r.wait(r.life, func(s status) bool { return !s.resting }) // fails if the replicator has stopped
}

// restIfQuiet follows idle. If the check that is due could find nothing, it rests, and then waits for
// the time at which a check would be due without the rest.
func (s *session) restIfQuiet(ctx context.Context, checked uint64) error {
	if !s.opts.MayRest || !s.isUnchangedSince(checked) {
		return nil
	}
	now := s.engine().Now()
	untilDeadline := time.Duration(s.engine().NextDeadline(now-int64(restAfterDeadline)) - now)
	if untilDeadline <= 0 {
		return nil
	}
	return s.idle(ctx, checked, s.rest(ctx, min(untilDeadline, restingHeartbeat)))
}

// isUnchangedSince reports whether nothing has happened since a check that began at a revision.
func (s *session) isUnchangedSince(checked uint64) bool {
	return len(s.stirred) == 0 && !s.isDemanded() && !s.audit.Due && s.applier.position().received == checked
}

// rest waits for activity, at most for a duration. It returns the time of the last skipped check.
func (s *session) rest(ctx context.Context, longest time.Duration) (lastCheck time.Time) {
	s.update(func(st *status) {
		st.advanceCurrent(time.Now())
		st.resting = true
	})
	select {
	case <-time.After(longest):
	case <-s.stirred:
	case <-s.demand:
	case <-ctx.Done():
	}
	s.update(func(st *status) {
		st.countSkippedChecks()
		st.resting = false
		lastCheck = st.Current
	})
	return lastCheck
}

// countSkippedChecks gives a resting cache the age that it would have with its checks.
func (s *status) countSkippedChecks() {
	if s.resting {
		s.Current = s.Current.Add(time.Since(s.Current).Truncate(quietInterval))
	}
}

// drain takes back a signal.
func drain(c chan struct{}) {
	select {
	case <-c:
	default:
	}
}
