package cluster

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
)

// If a commit could not avoid the race of rollup_race.go, it must find out whether a rollup has
// removed its own message. The acknowledgement does not tell. Nor does the cache, because the feed
// can deliver the message before the rollup removes it.
//
// So the commit asks the leader for the newest revision of the key, by a probe with a key guard.
// For a write that was stored as revision 5, there are three answers:
//
//	5        the write has survived
//	none     the write is lost: kv.ErrOutcomeUnknown, unless it may have expired by itself
//	later    the key was overwritten, and the server cannot tell whether 5 was lost before
//
// The loss of an overwritten write matters if another write has relied on it, such as a Create that
// succeeded only because the key was empty. If a loss is likely, the commit therefore succeeds only
// if the feed shows that no guard can have relied on an empty key. If a loss is merely possible,
// the overwrite suffices.
//
// A loss on a member other than the leader is not detected.

var errRolledUp = errors.New("the server has stored the commit while an older revision of a key expired, " +
	"and may have removed both")

// A suspect is a stored write that its rollup may have removed.
type suspect struct {
	write    *engine.Write
	subject  string
	revision uint64

	// likely says that the write is a value, and that an older message of its key was due. An
	// overwrite then does not suffice to report success: see wasOverwrittenAnyway.
	likely bool
}

// verifyRollups returns kv.ErrOutcomeUnknown if a rollup may have removed a write of the commit on
// the leader. It is called as soon as the commit is known to be stored.
func (d *delivery) verifyRollups(ctx context.Context, last uint64) error {
	suspects := d.suspects(ctx, last)
	if len(suspects) == 0 {
		return nil
	}
	grace, cancel := withGrace(ctx) // a reassigned ctx would escape in every commit (BenchmarkClusterPut)
	defer cancel()
	for round := range slices.Chunk(suspects, maxSweepWindow) {
		_, errs := sendEach(round, func(s suspect) (struct{}, error) {
			own := *d // a request changes its timeout
			return struct{}{}, own.verifySuspect(grace, s)
		})
		if err := cmp.Or(errs...); err != nil {
			return d.unknown(err)
		}
	}
	return nil
}

// suspects returns the writes with a rollup for whose keys the server may have expired an older
// message while it stored the commit.
func (d *delivery) suspects(ctx context.Context, last uint64) (suspects []suspect) {
	if len(d.rollups) == 0 {
		return nil
	}
	first := last + 1 - uint64(len(d.writes))
	_, latest := d.bucket.replicator.ServerTime()
	hasExpired := func(v *engine.Version) bool { return d.settings.expiryTime(v) <= latest.UnixNano() }
	wasDue := func(v *engine.Version) bool { return hasExpired(v) && !d.settings.isOverdue(v, d.serverTime) }
	unseenHasExpired := d.mayHaveMissedExpiry(ctx, first, latest)
	for i := range d.writes {
		w, m := &d.writes[i], d.messages[i]
		r := d.rollups[w.Key]
		if r == nil || r.message != m {
			continue
		}
		if !slices.ContainsFunc(r.held, hasExpired) && (!unseenHasExpired || guardsOwnKey(m)) {
			continue
		}
		if slices.ContainsFunc(d.writes[i+1:], func(later engine.Write) bool { return later.Key == w.Key }) {
			continue // the commit itself has replaced it
		}
		likely := w.Op == store.Put && slices.ContainsFunc(r.held, wasDue)
		suspects = append(suspects, suspect{write: w, subject: m.Subject, revision: first + uint64(i), likely: likely})
	}
	return suspects
}

// mayHaveMissedExpiry reports whether the stream had a message that the plan had not seen, and that
// is old enough to have expired at the time at. Such a message can belong to any key. first is the
// first revision of the commit.
func (d *delivery) mayHaveMissedExpiry(ctx context.Context, first uint64, at time.Time) bool {
	b, oldest, life := d.bucket, d.premises.Revision+1, d.settings.shortestLife()
	if d.guardsStream || first <= oldest || time.Since(d.current) < life {
		return false
	}
	b.awaitChange(ctx, d.premises.Revision, conflictPause) // the bucket may just have been idle
	return after(d.earliestCreation(oldest), life) <= at.UnixNano()
}

// earliestCreation returns a lower bound of the creation time of a revision that the plan had not
// seen. It prefers the receipt, because the cache no longer has the revision if its key was
// overwritten.
func (d *delivery) earliestCreation(revision uint64) int64 {
	if r := d.receipt(); r.Next.Revision == revision && !r.Replaced {
		return r.Next.Created
	}
	return d.bucket.cache.Load().Created(revision)
}

// guardsOwnKey reports whether a message has a guard for its own key. If the server has stored such
// a message, the key had no revision that the plan had not seen.
func guardsOwnKey(m *nats.Msg) bool {
	return m.Header.Get(jetstream.ExpectedLastSubjSeqHeader) != "" && m.Header.Get(jetstream.ExpectedLastSubjSeqSubjHeader) == ""
}

// verifySuspect returns nil if a suspect has survived its rollup, or if that makes no difference.
func (d *delivery) verifySuspect(ctx context.Context, s suspect) error {
	newest, err := d.askNewest(ctx, s)
	_, latest := d.bucket.replicator.ServerTime()
	switch {
	case err != nil:
		return err
	case newest == s.revision, newest > s.revision && !s.likely:
		return nil
	case d.earliestDeadline(s.write) <= latest.UnixNano():
		return nil
	case newest > s.revision && d.wasOverwrittenAnyway(ctx, s, newest):
		return nil
	}
	return errRolledUp
}

// wasOverwrittenAnyway waits until the cache has the newest revision of a suspect's key. It reports
// whether the feed shows that no write can have relied on the loss of the suspect.
func (d *delivery) wasOverwrittenAnyway(ctx context.Context, s suspect, newest uint64) bool {
	b := d.bucket
	b.awaitChange(ctx, newest-1, d.timeout) // otherwise the answer may be no
	return b.replicator.WasOverwrittenAnyway(d.id, streamcfg.SubjectOf(b.name, s.write.Key))
}

// askNewest returns the newest revision of a suspect's key on the leader, or 0. Its probe guards
// the suspect's revision. If the guard holds, the server rejects the invalid rollup of the probe.
// If not, the rejection names the newest revision.
func (d *delivery) askNewest(ctx context.Context, s suspect) (uint64, error) {
	b := d.bucket
	probe := newProbe(s.subject)
	guardKey(probe, s.revision)
	for {
		_, err := d.request(ctx, probe)
		if hasCode(err, jserr.CodeRollup) {
			return s.revision, nil
		}
		if newest, _ := jserr.Conflict(err); hasCode(err, jetstream.JSErrCodeStreamWrongLastSequence) {
			return newest, nil
		}
		// A cluster does not tell while the key has a write in flight, which can be the suspect
		// itself.
		if newest := b.replicator.NewestOf(s.write.Key); newest > s.revision {
			return newest, nil
		}
		if errors.Is(err, errNoStream) {
			if _, err := b.leaderInfo(ctx); err != nil { // waits, so an election counts once
				return 0, err
			}
			d.futile++
		}
		if d.isLasting(err) && !jserr.IsConflict(err) {
			return 0, err
		}
		if err := d.stopped(ctx); err != nil {
			return 0, err
		}
		_ = b.remote.pause(ctx, inFlightPause) // stopped reports an interruption
	}
}
