package repository

import (
	"slices"
	"time"
)

// A Coverage says which writes a listing lacks.
type Coverage struct {
	First, Last time.Time // of the points with the bucket; zero if there is none
	Unsaved     uint64    // revisions between them, of any key, that the points of their branch lack
	Stale       *Stale    // the bucket, if it was unreadable at the last point
	IsReplica   bool      // whether the bucket of the point Last follows a server
	Breaks      []Break
	Missing     []Gap    // see Report.Missing
	Damage      []error  // each matches store.ErrCorrupt, and has ended the listing of a chain or a branch
	Buckets     []string // all that the points have
	Skipped     int      // chains that Query.Since or Query.After have excluded; the other fields ignore them
}

// addDamage adds an error once, even if several branches of a fork meet it.
func (c *Coverage) addDamage(err error) {
	if !slices.ContainsFunc(c.Damage, func(known error) bool { return known.Error() == err.Error() }) {
		c.Damage = append(c.Damage, err)
	}
}

// A Break is a point at which the bucket has changed in another way than by writes.
type Break struct {
	Time time.Time
	Kind BreakKind
}

// A BreakKind says what has happened to a bucket.
type BreakKind int

const (
	Vanished  BreakKind = iota // the point lacks it
	Recreated                  // the point has another bucket of its name
	Rewound                    // it was restored to another state, whose records are listed again
)

// notePoint adds a point with its bucket, which can be nil, to the coverage.
func (w *writeLister) notePoint(p *pointFile, b *storedBucket) {
	c := &w.coverage
	c.Stale = nil
	if i := slices.IndexFunc(p.stale, func(s Stale) bool { return s.Bucket == w.query.Bucket }); i >= 0 {
		c.Stale = &p.stale[i]
	}
	if b == nil {
		if w.previous != nil && !w.vanished {
			c.Breaks = append(c.Breaks, Break{p.time(), Vanished})
		}
		return
	}
	mark := w.watermarkOf(b)
	switch {
	case w.previous == nil:
	case mark != w.previous:
		c.Breaks = append(c.Breaks, Break{p.time(), Recreated})
	case w.wasRestored(b):
		c.Breaks = append(c.Breaks, Break{p.time(), Rewound})
	default:
		written := b.newest - mark.revision
		c.Unsaved += written - min(b.pending.count, written)
	}
	if c.First.IsZero() || p.time().Before(c.First) {
		c.First = p.time()
	}
	if p.time().After(c.Last) {
		c.Last = p.time()
		c.IsReplica = b.entry.Source != nil
	}
}
