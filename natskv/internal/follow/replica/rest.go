package replica

import (
	"context"
	"time"

	"github.com/revkv/kv/internal/outer/inside"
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

// AwaitActivity waits until the cache may have changed or a deadline is near. Without
// Options.MayRest, it returns at once.
func (r *Replicator) AwaitActivity() {
	if !r.opts.MayRest || r.Local() == nil {
		return
	}
	r.mu.Lock()
	changed := r.changed
	r.mu.Unlock()
	select {
	case <-time.After(r.longestRest()):
	case <-changed:
	case <-r.done:
	}
}

// longestRest returns the time until the next deadline of the served cache. It is not positive if one
// has just passed.
func (r *Replicator) longestRest() time.Duration {
	engine := inside.KV.EngineOf(r.Local().replica.Bucket())
	now := engine.Now()
	next := engine.NextDeadline(now - int64(restAfterDeadline))
	return min(time.Duration(next-now), restingHeartbeat)
}

// restIfQuiet follows idle. If the check that is due could find nothing, it rests, and then waits for
// the time at which a check would be due without the rest.
func (s *session) restIfQuiet(ctx context.Context, checked uint64) error {
	if !s.opts.MayRest || s.mayLackDeadlines || !s.isServed() || !s.isUnchangedSince(checked) {
		return nil
	}
	longest := s.longestRest()
	if longest <= 0 {
		return nil
	}
	return s.idle(ctx, checked, s.rest(ctx, longest))
}

// noteTTL follows a check. A cache does not learn a TTL that is longer than that of its bucket, so
// once the bucket's has been raised, only checks find those expiries.
func (s *session) noteTTL() {
	ttl := s.info.Config.MaxAge
	s.mayLackDeadlines = s.mayLackDeadlines || s.checkedTTL != 0 && (ttl == 0 || ttl > s.checkedTTL)
	s.checkedTTL = ttl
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
