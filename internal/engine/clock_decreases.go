package engine

import (
	"slices"
	"time"
)

// Creation times decrease where the clock was set back, and a correction (clock.go) only guesses a
// time. This file finds the times at which the revision of the bucket is therefore unknown.

// maxSkew is how far the writer of a followed log can be ahead of Engine.Now with a correct clock.
const maxSkew = time.Minute

// A decrease is a place at which the clock was set back. The revisions up to last were written before
// it. The field from is the last known time before it, and the field to is the first one after it.
type decrease struct {
	last     uint64
	from, to int64
}

// decreases are in no order. They are derived from the log, and not saved.
type decreases []decrease

// note adds a decrease if a revision was created before its predecessor.
func (s *decreases) note(revision uint64, created, previous int64) {
	if created < previous-int64(maxStep) && created != 0 { // 0 is an unknown time
		*s = append(*s, decrease{last: revision - 1, from: previous, to: created})
	}
}

// noteCorrections adds the corrections that Engine.Read has applied.
func (s *decreases) noteCorrections(list corrections) {
	for _, c := range list {
		if !c.used {
			continue
		}
		for i, noted := range *s {
			if noted.from == c.OpenedAt { // that decrease began at a corrected time
				(*s)[i].from = c.latest
			}
		}
		*s = append(*s, decrease{last: c.last, from: c.latest, to: c.OpenedAt})
	}
}

// passed returns the last revision before a decrease that had happened by a time, or 0. A search for
// that time skips the revisions up to it, whose times can be too late.
func (s decreases) passed(t time.Time) (revision uint64) {
	for _, d := range s {
		if !t.Before(time.Unix(0, d.to)) {
			revision = max(revision, d.last)
		}
	}
	return revision
}

// repeats reports whether the clock has shown t both before and after the decrease. If the first
// clock is still ahead of now, it was the wrong one, and past times refer to the second.
func (d decrease) repeats(t, now time.Time) bool {
	from, to := time.Unix(0, d.from), time.Unix(0, d.to)
	if from.After(now) && !t.After(now) {
		return false
	}
	return !t.Before(to) && t.Before(from)
}

func (e *Engine) currentDecreases() decreases {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.clock.decreases
}

// WasAhead reports whether the clock may have been ahead when it showed a time.
func (v *View) WasAhead(shown int64) bool {
	isEarlier := func(d decrease) bool { return d.to < shown }
	return shown > v.openedAt || slices.ContainsFunc(v.engine.currentDecreases(), isEarlier)
}

// IsInDoubt reports whether a wrong clock makes the result of RevisionAt unreliable.
func (v *View) IsInDoubt(t time.Time) bool {
	e, now := v.engine, time.Unix(0, v.openedAt)
	e.mu.Lock()
	list, lastCreated := e.clock.decreases, e.lastCreated
	e.mu.Unlock()
	if len(list) == 0 && lastCreated <= v.openedAt { // saves a correct clock the search
		return false
	}
	if slices.ContainsFunc(list, func(d decrease) bool { return d.repeats(t, now) }) {
		return true
	}
	last, _ := e.revisionsAround(t, min(list.passed(t), v.revision), v.revision)
	next := e.index.Next(last, v.revision)
	if next == nil {
		return false
	}
	// Only its time says that next was written after t.
	created := e.Created(next)
	tolerance := maxStep
	if e.followsLog() {
		tolerance = maxSkew
	}
	if created > after(v.openedAt, tolerance) && !t.After(now) {
		return true
	}
	return slices.ContainsFunc(list, func(d decrease) bool {
		if next.Revision > d.last {
			return false
		}
		isLarge := d.from-d.to > int64(maxSkew) // the clock was ahead by at least that much
		return created >= d.to || isLarge && next.Revision >= e.firstSuspect(d, list)
	})
}

// firstSuspect returns the revision at which the clock went ahead, at the earliest: that leaves a gap
// at least as long as the decrease. Only without a gap does the clock count as wrong from the start.
func (e *Engine) firstSuspect(d decrease, all decreases) uint64 {
	previous := e.index.Next(0, d.last)
	for previous != nil {
		v := e.index.Next(previous.Revision, d.last)
		if v != nil && all.uncorrected(v.Revision, e.Created(v))-e.Created(previous) >= d.from-d.to {
			return v.Revision
		}
		previous = v
	}
	return 0
}

// uncorrected returns the latest time that a correction can have replaced by that of a revision.
func (s decreases) uncorrected(revision uint64, created int64) int64 {
	for _, d := range s {
		if revision <= d.last && created == d.to {
			return d.from
		}
	}
	return created
}
