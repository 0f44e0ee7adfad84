package repository

import (
	"slices"

	"github.com/revkv/kv/internal/database/catalog"
)

// neededChains returns a line without its first chains, as far as those hold no write that the query
// asks for. The full copy of the first remaining chain precedes all such writes, so a reader still
// learns the values that they have replaced.
func (q Query) neededChains(l line) line {
	for len(l) > 1 && (q.endsBeforeTime(l[0], l[1]) || q.endsBeforeRevision(l[0], l[1])) {
		l = l[1:]
	}
	return l
}

func (q Query) endsBeforeTime(c, next *listing) bool {
	isRecent := func(e entry) bool { return !e.time().Before(q.Since) }
	return next.time().Before(q.Since) && !slices.ContainsFunc(c.points, isRecent) // the clock can have been set back
}

// endsBeforeRevision reports whether the bucket stays at or below q.After up to the full copy of the
// next chain. Revisions only rise, unless the bucket is recreated or the database is restored. A
// restore makes the writer hold the earlier chains.
func (q Query) endsBeforeRevision(c, next *listing) bool {
	if q.After == 0 || c.number < next.heldBelow {
		return false
	}
	first, last := c.copyOf(q.Bucket), next.copyOf(q.Bucket)
	return first != nil && last != nil && first.entry.Created == last.entry.Created && last.newest <= q.After
}

// copyOf returns a bucket of the full copy, or nil if that lacks its current state or is unreadable.
func (c chain) copyOf(name string) (found *storedBucket) {
	p, err := c.readFullCopy()
	if err != nil || slices.ContainsFunc(p.stale, func(s Stale) bool { return s.Bucket == name }) {
		return nil
	}
	for _, changed := range p.changes {
		b := &storedBucket{name: changed.bucket, newest: changed.newest}
		if changed.manifest == nil || catalog.Decode(changed.manifest.Config, &b.entry) != nil {
			return nil
		}
		if b.entry.Bucket == name && !b.entry.Importing && (found == nil || b.entry.Created > found.entry.Created) {
			found = b
		}
	}
	return found
}
