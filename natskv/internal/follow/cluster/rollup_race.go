package cluster

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/store"
)

// In a bucket with a history, a value with a TTL is sent as a rollup, or the previous value would
// return when it expires. Purge markers are rollups too. A server applies a rollup in two steps: it
// counts the older messages of the key, and then removes that many, oldest first. If its timer
// expires one of them in between, the rollup removes its own message:
//
//	revision 4   lock=a is stored, and is about to expire
//	revision 5   lock=b is stored, and its rollup counts one older message
//	             the timer removes 4
//	             the rollup removes one message, which is now 5
//
// The write is acknowledged, and each member of a cluster runs that risk by itself. So a commit
// avoids a rollup while a message of its key is due, and verifies that it has:
//
//   - A value is sent without its rollup if no older value of the key would outlive it (see
//     canKeep). A guard ensures that the key has no newer message that the cache lacks. In the
//     example, 5 is sent as a plain message with the guard 4, and the timer removes only 4.
//   - Otherwise the due messages are purged first, except for the newest of the key. A purge is
//     safe, because it names a revision, and counts nothing.
//   - If a message was due anyway, the leader must confirm the write: see rollup_verify.go.
//
// With limit markers, a server expires messages only between its writes, and markers.go applies
// instead.

const (
	// A message is due during a window around the time at which the server may expire it. The
	// window begins minDueLead earlier, or more on a slow link, to cover the time until every
	// member has stored a write. That lead is at most 1/lifetimeDivisor of the message's life. The
	// window ends dueLag after that time, because the server's timer runs only every 250 ms.
	minDueLead = 100 * time.Millisecond
	dueLag     = time.Second

	// A purge must look purgeRoundTrips ahead: the test of its permission, the purge and the write
	// each take a round trip, and the server's time is uncertain by another. It shortens the life
	// of a message by at most 1/purgeLifetimeDivisor.
	purgeRoundTrips      = 4
	purgeLifetimeDivisor = 2
)

// A rollup is a message of a plan that removes the history of its key.
type rollup struct {
	message *nats.Msg
	held    []*engine.Version // that history, as far as it has not been purged
	purges  int               // how many of these versions should be purged first
}

// planRollups takes the rollup header off each value that is safer without it, and adds the premise
// that its key is unchanged. It records the remaining rollups in p.rollups.
func (p *plan) planRollups() {
	if p.settings.traits.HasSafeRollups() {
		return
	}
	for i := range p.writes {
		w, m := &p.writes[i], p.messages[i]
		if !onserver.Header(m.Header).RemovesHistory() {
			continue
		}
		if p.rollups == nil {
			p.rollups = map[string]*rollup{}
			p.current = p.bucket.replicator.State().Current
		}
		held := p.historyOf(w.Key)
		if p.avoidsRollup(w, held) {
			delete(m.Header, onserver.RollupHeader)
			p.requireNewest(held[len(held)-1])
			continue
		}
		p.rollups[w.Key] = &rollup{message: m, held: held, purges: p.countPurges(held)}
	}
}

// historyOf returns the versions of a key that the server may hold, oldest first.
func (p *plan) historyOf(key string) []*engine.Version {
	held := p.bucket.engine().HeldOf(key)
	if len(held) > 0 && p.bucket.replicator.IsSwept(key, held[len(held)-1].Revision) {
		return nil
	}
	return held
}

// avoidsRollup reports whether a write needs no rollup, and is safer without one.
func (p *plan) avoidsRollup(w *engine.Write, held []*engine.Version) bool {
	if w.Op != store.Put || !slices.ContainsFunc(held, p.isDue) {
		return false
	}
	return p.canKeep(held, w) && held[len(held)-1].Revision <= p.premises.Revision
}

// countPurges returns how many of the oldest versions of a key should be purged before a rollup.
// The write can still fail after the purge, so only versions that are about to expire are counted,
// and never the newest. It returns 0 if the server should have removed them all by now.
func (p *plan) countPurges(held []*engine.Version) (n int) {
	for n < len(held)-1 && p.needsPurge(held[n]) {
		n++
	}
	earliest, _ := p.bucket.replicator.ServerTime()
	mayRemain := func(v *engine.Version) bool { return !p.settings.isOverdue(v, earliest.UnixNano()) }
	if !slices.ContainsFunc(held[:n], mayRemain) {
		return 0
	}
	return n
}

// needsPurge reports whether a version may have expired when the rollup that follows a purge is
// acknowledged. A commit with premises often fails, so it purges only what has become due.
func (p *plan) needsPurge(v *engine.Version) bool {
	if p.hasBecomeDue(v) {
		return true
	}
	at := p.settings.expiryTime(v)
	if at == never || len(p.premises.Keys) > 0 || p.premises.Ranges {
		return false
	}
	earliest, latest := p.bucket.replicator.ServerTime()
	roundTrip := max(p.bucket.peakLatency.Load(), int64(latest.Sub(earliest))) // the first commit knows no latency
	lead := min(purgeRoundTrips*roundTrip, (at-v.Created)/purgeLifetimeDivisor)
	return at-lead <= latest.UnixNano()
}

// purgeDue purges the due messages before the rollups are sent. It ignores failures, because
// verifyRollups then checks the affected writes.
func (p *plan) purgeDue(ctx context.Context) {
	var last []*engine.Version
	for _, r := range p.rollups {
		if r.purges > 0 {
			last = append(last, r.held[r.purges-1])
		}
	}
	if len(last) == 0 {
		return
	}
	b := p.bucket
	x := &sweepBatch{pin: b.pin(b.cache.Load()), markers: last}
	// The pin is younger than the plan, so the stream could have been replaced between the two.
	if _, err := p.proposal.Validate(); err != nil || x.reconnects != p.checked {
		return
	}
	if !x.mayPurge(ctx, inBackground) {
		return
	}
	for round := range slices.Chunk(last, maxSweepWindow) {
		if x.beginRound(ctx) != nil {
			return
		}
		_, errs := x.send(ctx, purgesOf(round), firstTimeout)
		if err := cmp.Or(errs...); err != nil {
			x.noteFailure(ctx, err)
			return
		}
		b.sweeper.access.grant()
		for _, v := range round {
			r := p.rollups[v.Key]
			r.held = r.held[r.purges:]
		}
	}
}

// expiryTime is removalTime, but knows that a server is not told the deadline of a delete marker in
// a bucket with a history.
func (s *settings) expiryTime(v *engine.Version) int64 {
	switch {
	case v.Op != store.Delete:
		return s.removalTime(v)
	case s.TTL > 0:
		return after(v.Created, s.TTL)
	}
	return never
}

// isDue reports whether a server may expire a version while it stores a write that is sent now.
func (p *plan) isDue(v *engine.Version) bool {
	earliest, _ := p.bucket.replicator.ServerTime()
	return p.hasBecomeDue(v) && !p.settings.isOverdue(v, earliest.UnixNano())
}

// hasBecomeDue is isDue, but includes the versions that a punctual server has removed.
func (p *plan) hasBecomeDue(v *engine.Version) bool {
	at := p.settings.expiryTime(v)
	if at == never {
		return false
	}
	_, latest := p.bucket.replicator.ServerTime()
	lead := max(latencyFactor*p.bucket.peakLatency.Load(), int64(minDueLead))
	lead = min(lead, (at-v.Created)/lifetimeDivisor)
	return at-lead <= latest.UnixNano()
}

// isOverdue reports whether a punctual server has removed a version at a time.
func (s *settings) isOverdue(v *engine.Version, at int64) bool {
	return after(s.expiryTime(v), dueLag) < at
}

// canKeep reports whether the versions of a key can stay in the stream when w is written without a
// rollup. They can if no value among them could become visible again. If the key has expired, all
// its values must have expired too. Otherwise they must expire no later than w.
func (p *plan) canKeep(held []*engine.Version, w *engine.Write) bool {
	local := p.bucket.engine()
	by := local.Now()
	switch {
	case local.Expired(held[len(held)-1]):
	case w.TTL > 0:
		by = after(by, w.TTL)
	default:
		by = w.Deadline
	}
	return !slices.ContainsFunc(held, func(v *engine.Version) bool {
		expires := local.Expires(v)
		return v.Op == store.Put && (expires == 0 || expires > by)
	})
}
