package mvcc

import (
	"iter"
	"slices"

	"github.com/revkv/kv/internal/rule"
	"github.com/revkv/kv/store"
)

// An [Origin] keeps two kinds of versions beyond their deadlines, for a time without a bound:
//
//   - The newest version of a key stays until its limit marker is written.
//   - A delete marker in a bucket with a history stays until the key is erased. Without it, the
//     deleted value would return.
//
// These versions linger in the copy too, hidden from reads, because writes must name their
// revisions. Part.Expired does not drop them.

// lingering lets the searches of expiry.deadlines skip the versions that they have passed before.
// Engine.mu guards it.
type lingering struct {
	enabled     bool
	dropFrom    int64 // all versions with an earlier deadline linger
	markersFrom int64 // none with an earlier deadline is a result of markersToErase
}

// rewind makes the searches include a deadline again.
func (l *lingering) rewind(deadline int64) {
	l.dropFrom = min(l.dropFrom, deadline)
	l.markersFrom = min(l.markersFrom, deadline)
}

// Linger lets expired versions linger. It is called for an engine that has an origin, or will.
func (e *Engine) Linger() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.expiry.lingering.enabled = true
}

// awaitsMarker reports whether a version lingers until its limit marker is written.
func (e *Engine) awaitsMarker(v *Version) bool {
	return e.expiry.lingering.enabled && e.config.Load().leavesMarker(v) && v == v.Head()
}

// awaitsErasure reports whether a version lingers beyond its own deadline until it is erased.
func (e *Engine) awaitsErasure(v *Version) bool {
	return e.expiry.lingering.enabled && v.Op == store.Delete && rule.KeepsHistory(e.config.Load().Depth)
}

// lingers reports whether a version stays beyond its own deadline.
func (e *Engine) lingers(v *Version) bool { return e.awaitsMarker(v) || e.awaitsErasure(v) }

// skipLingering advances dropFrom past the delete markers that had expired at a time. Those that
// were overwritten stay in their histories, so there can be many.
func (e *Engine) skipLingering(now int64) {
	l := &e.expiry.lingering
	for v := range e.expiry.between(l.dropFrom, now) {
		if !e.awaitsErasure(v) {
			return
		}
		l.dropFrom = v.Deadline
	}
}

// markersToErase yields the delete markers that had expired at a time and are the newest versions
// of their keys, in order of deadline. Engine.mu is held.
func (e *Engine) markersToErase(at int64) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		l, found := &e.expiry.lingering, false
		for v := range e.expiry.between(l.markersFrom, at) {
			if !found {
				l.markersFrom = v.Deadline
			}
			if !e.awaitsErasure(v) || v != v.Head() {
				continue
			}
			found = true
			if !yield(v) {
				return
			}
		}
	}
}

// MarkersToErase returns the first limit delete markers whose keys await their erasure at a time, in
// order of deadline. It omits those for which skip, unless it is nil, returns true. Skip must not
// call the engine.
func (e *Engine) MarkersToErase(at int64, limit int, skip func(*Version) bool) (markers []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for v := range e.markersToErase(at) {
		if len(markers) == limit {
			break
		}
		if skip == nil || !skip(v) {
			markers = append(markers, v)
		}
	}
	return markers
}

// OverdueMarkers is MarkersToErase for a bucket without a history, where the origin should have
// removed these markers by itself.
func (e *Engine) OverdueMarkers(at int64, limit int, skip func(*Version) bool) (markers []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for v := range e.expiry.between(0, at) {
		if len(markers) == limit {
			break
		}
		if v.Op == store.Delete && v == v.Head() && (skip == nil || !skip(v)) {
			markers = append(markers, v)
		}
	}
	return markers
}

// ExpiredMarkers is MarkersToErase for released versions of natskv.
func (e *Engine) ExpiredMarkers(limit int) map[string]uint64 {
	found := map[string]uint64{}
	for _, v := range e.MarkersToErase(e.Now(), limit, nil) {
		found[v.Key] = v.Revision
	}
	return found
}

// AwaitingErasure returns the versions of the first keys of MarkersToErase. It stops after the key
// with which they are enough.
func (e *Engine) AwaitingErasure(at int64, enough int) (versions []*Version) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for v := range e.markersToErase(at) {
		if len(versions) >= enough {
			break
		}
		versions = slices.AppendSeq(versions, v.KeptVersions())
	}
	return versions
}

// HeldNewest is Newest, but the version may have expired.
func (e *Engine) HeldNewest(key string) *Version { return e.index.Visible(key) }

// unexpiredCounts returns the counts and the oldest of the versions that reads do not hide. With
// MaxBytes, the bytes include the keys that await their erasure, because the origin counts them
// against that limit. Engine.mu is held.
func (e *Engine) unexpiredCounts() (c Counts, oldest *Version) {
	hidden := map[uint64]bool{}
	now := e.clock.now()
	for v := range e.aged(now) {
		hidden[v.Revision] = true
	}
	for v := range e.expiry.between(0, now) {
		hidden[v.Revision] = true
		if v != v.Head() {
			continue
		}
		for older := range v.KeptVersions() {
			hidden[older.Revision] = true
		}
	}
	c, oldest = e.index.CountsWithout(hidden)
	if e.config.Load().MaxBytes > 0 {
		for marker := range e.markersToErase(now) {
			for v := range marker.KeptVersions() {
				c.Bytes += v.Bytes()
			}
		}
	}
	return c, oldest
}
