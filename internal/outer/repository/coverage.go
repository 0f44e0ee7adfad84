package repository

import (
	"slices"
	"time"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/engine/shred"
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

	// Lacking are the marks that the listing has applied, and that Query.Shreds lacks.
	Lacking shred.Marks
	// Unseen matches ErrPartial if unseen marks have hidden selected values, and is nil otherwise.
	Unseen error

	// Purges is the last list of dropped purge markers in a manifest of the bucket.
	Purges format.Purges

	// Ends has, for each break, the time of the last earlier point with the bucket. If several
	// repositories are mixed, the bucket also ends before each further one. A time can be repeated.
	Ends []time.Time
	// Renewed are those of Buckets that were created again, or went back to a lower revision. It
	// does not depend on the bucket of the query.
	Renewed []string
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

// addBreak adds a break at p, which must not be a part of the coverage yet.
func (c *Coverage) addBreak(p *pointFile, kind BreakKind) {
	c.Breaks = append(c.Breaks, Break{p.time(), kind})
	c.Ends = append(c.Ends, c.Last)
}

// noteName records a visible bucket of any name, whose manifest is in c.
func (w *writeLister) noteName(c change, entry bucketEntry) {
	created, isKnown := w.names[entry.Bucket]
	isRenewed := isKnown && (created != entry.Created || c.newest < w.newest[c.bucket])
	if isRenewed && !slices.Contains(w.coverage.Renewed, entry.Bucket) {
		w.coverage.Renewed = append(w.coverage.Renewed, entry.Bucket)
	}
	w.names[entry.Bucket] = entry.Created
}

// notePoint adds a point with its bucket, which can be nil, to the coverage.
func (w *writeLister) notePoint(p *pointFile, b *storedBucket) {
	c := &w.coverage
	c.Stale = nil
	if i := slices.IndexFunc(p.stale, func(s Stale) bool { return s.Bucket == w.query.Bucket }); i >= 0 {
		c.Stale = &p.stale[i]
	}
	if b == nil {
		if w.previous != nil && !w.vanished {
			c.addBreak(p, Vanished)
		}
		return
	}
	mark := w.watermarkOf(b)
	switch {
	case w.previous == nil && !c.Last.IsZero(): // another repository has had the bucket
		c.Ends = append(c.Ends, c.Last)
	case w.previous == nil:
	case mark != w.previous:
		c.addBreak(p, Recreated)
	case w.wasRestored(b):
		c.addBreak(p, Rewound)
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
