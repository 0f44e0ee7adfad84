package engine

import (
	"slices"
	"time"
)

// Creation times decrease where the clock was set back, and a correction (clock.go) only guesses a
// time. This file finds the times at which the revision of the bucket is therefore unknown.

// maxSkew is how far the writer of a followed log can be ahead of Engine.Now with a correct clock.
const maxSkew = time.Minute

// A decrease says that the clock showed the time from for a revision up to last, and the time to
// after that revision. The versions up to last that were created at to or later have no reliable time.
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

// noteCorrections adds the corrections that Engine.Read has applied to the revisions up to newest.
func (s *decreases) noteCorrections(list corrections, newest uint64) {
	for _, c := range list {
		if !c.used {
			continue
		}
		for i, noted := range *s {
			if noted.from == c.OpenedAt { // note has seen the corrected time
				(*s)[i].from = c.latest
			}
		}
		*s = append(*s, decrease{last: min(c.Through, newest), from: c.latest, to: c.OpenedAt})
	}
}

// passed returns a revision that was written by a time, whatever the versions up to it say, or 0.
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
	return slices.ContainsFunc(list, func(d decrease) bool { return next.Revision <= d.last && created >= d.to })
}
