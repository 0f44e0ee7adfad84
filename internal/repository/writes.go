package repository

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/revkv/kv/internal/catalog"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A point holds the bytes that the segments have gained, so one pass over all points finds every
// record that was saved, even if the bucket has trimmed it since. No point is opened as a database.

// A Write is a revision that a repository holds.
type Write struct {
	store.Record
	TTL   time.Duration // of the bucket
	Saved time.Time     // of the first point with the write

	// Superseded means that the key has changed again before that point, so no point has the write as
	// the state of its key.
	Superseded bool
}

// A Query selects the writes of [ListWrites].
type Query struct {
	Bucket   string
	Wants    func(key string) bool   // the key is valid during the call
	Progress func(done, total int64) // is called with numbers of points, unless it is nil
}

// A Coverage says which writes a listing lacks.
type Coverage struct {
	First, Last time.Time // of the points with the bucket; zero if there is none
	Unsaved     uint64    // revisions between them, of any key, that no intact point has
	Stale       *Stale    // the bucket, if it was unreadable at the last point
	Breaks      []Break
	Missing     []Gap    // see Report.Missing
	Damage      []error  // each matches store.ErrCorrupt, and has ended the listing of a chain
	Buckets     []string // all that the points have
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
	Rewound                    // it was restored to an earlier state
)

// ListWrites calls f with each selected write of all points, in the order in which they were saved,
// until f fails. A write is valid during the call. If a directory mixes several repositories, they
// are listed one after the other. The error is never about corruption.
func ListWrites(ctx context.Context, dir string, q Query, f func(*Write) error) (*Coverage, error) {
	return listWrites(ctx, vfs.OS{}, dir, q, f)
}

func listWrites(ctx context.Context, fsys vfs.FS, dir string, q Query, f func(*Write) error) (*Coverage, error) {
	chains, err := findChains(fsys, dir)
	if err != nil {
		return nil, err
	}
	lines, err := readLines(ctx, chains, lister{})
	if err != nil {
		return nil, err
	}
	if len(lines) == 0 {
		return nil, &NoPointError{Dir: dir}
	}
	w := &writeLister{query: q, yield: f, records: newRecordReader(fsys), names: map[string]bool{}, meter: meter{report: q.Progress}}
	defer w.records.close()
	for range allPlaces(lines) {
		w.meter.total++
	}
	for _, l := range lines {
		if err := w.listLine(ctx, l); err != nil {
			return nil, err
		}
	}
	w.coverage.Buckets = slices.Sorted(maps.Keys(w.names))
	return &w.coverage, nil
}

// A writeLister is the state of listWrites.
type writeLister struct {
	query    Query
	yield    func(*Write) error
	records  *recordReader
	meter    meter
	coverage Coverage
	names    map[string]bool

	// Of the current line:
	listed   map[int64]*watermark // by the creation of the bucket
	previous *watermark           // of the bucket in the last point that had it, or nil
	vanished bool                 // a later point lacks it

	// Of the current branch of a chain:
	stored map[string]*storedBucket // those with the name of the query, by their names in the store
}

// A watermark separates the records of a bucket that are listed from new ones. Compactions and full
// copies repeat records, and a restored bucket repeats revisions with later times.
type watermark struct {
	revision uint64
	created  int64
}

func (m *watermark) covers(r *store.Record) bool {
	return r.Revision <= m.revision && r.Created <= m.created
}

// A storedBucket is a bucket of the store. During an import or the replacement of a replica it is
// hidden, and its records wait for the point that shows it.
type storedBucket struct {
	entry   bucketEntry
	newest  uint64
	pending findings
}

// A bucketEntry is the part of an entry of the catalog that a listing needs.
type bucketEntry struct {
	Bucket    string        `json:"bucket"`
	TTL       time.Duration `json:"ttl"`
	Created   int64         `json:"created"`
	Importing bool          `json:"importing"`
}

func (w *writeLister) listLine(ctx context.Context, l line) error {
	w.listed = map[int64]*watermark{}
	w.previous = nil
	w.vanished = false
	for i, c := range l {
		if err := w.listChain(ctx, c); err != nil {
			return err
		}
		switch gap, found := l.gapAfter(i); {
		case found && gap.cutOff:
			w.coverage.Damage = append(w.coverage.Damage, gap.err())
		case found:
			w.coverage.Missing = append(w.coverage.Missing, gap)
		}
	}
	return nil
}

func (w *writeLister) listChain(ctx context.Context, c *listing) error {
	scanned := map[id]bool{} // if the chain has forks
	branches := c.branches()
	for _, branch := range branches {
		s := newState(c.chain)
		w.stored = map[string]*storedBucket{}
		err := c.each(ctx, branch, func(e entry, p *pointFile, err error) error {
			if err == nil {
				err = s.apply(p)
			}
			if err == nil {
				err = w.listPoint(ctx, p, scanned[e.id])
			}
			if len(branches) > 1 {
				scanned[e.id] = true
			}
			return err
		})
		switch {
		case errors.Is(err, store.ErrCorrupt) && c.wasPruned():
		case errors.Is(err, store.ErrCorrupt):
			w.coverage.Damage = append(w.coverage.Damage, err)
		case err != nil:
			return err
		}
	}
	return nil
}

// branches returns the lineages that cover all points, in order of the times of their ends.
func (l *listing) branches() (branches [][]entry) {
	main := l.lineage(l.points)
	if len(main) == len(l.points) {
		return [][]entry{main}
	}
	covered := map[id]bool{}
	for i, e := range slices.Backward(l.points) {
		if covered[e.id] {
			continue
		}
		branch := l.lineage(l.points[:i+1])
		for _, ancestor := range branch {
			covered[ancestor.id] = true
		}
		branches = append(branches, branch)
	}
	slices.SortFunc(branches, func(a, b []entry) int { return a[len(a)-1].time().Compare(b[len(b)-1].time()) })
	return branches
}

// listPoint lists the new writes of a point, unless another branch has listed them.
func (w *writeLister) listPoint(ctx context.Context, p *pointFile, isListed bool) error {
	for _, name := range p.deleted {
		delete(w.stored, name)
	}
	next := extent{path: p.path, data: p.data}
	for _, c := range p.changes {
		b, err := w.applyChange(p, c)
		if err != nil {
			return err
		}
		for _, piece := range c.pieces {
			next.size = piece.size
			if b != nil && !isListed {
				err = w.records.scan(ctx, storedPiece{piece, next}, w.watermarkOf(b), w.query.Wants, &b.pending)
			}
			if err != nil {
				return err
			}
			next.offset += piece.size
		}
	}
	b := w.visible()
	if isListed {
		w.resumeAt(b)
		return nil
	}
	w.meter.add(1)
	w.notePoint(p, b)
	if b == nil {
		return nil
	}
	return w.flush(p.time(), b)
}

// applyChange returns the changed bucket, or nil if it is not that of the query.
func (w *writeLister) applyChange(p *pointFile, c change) (*storedBucket, error) {
	if c.manifest != nil {
		var entry bucketEntry
		if err := catalog.Decode(c.manifest.Config, &entry); err != nil {
			return nil, corrupt(p.path, 0, "expected the configuration of bucket %s: %v", c.bucket, err)
		}
		if !entry.Importing {
			w.names[entry.Bucket] = true
		}
		if entry.Bucket != w.query.Bucket {
			return nil, nil
		}
		if w.stored[c.bucket] == nil {
			w.stored[c.bucket] = new(storedBucket)
		}
		w.stored[c.bucket].entry = entry
	}
	b := w.stored[c.bucket]
	if b != nil {
		b.newest = c.newest
	}
	return b, nil
}

// visible returns the bucket that opening the current point would find, or nil.
func (w *writeLister) visible() (newest *storedBucket) {
	for _, b := range w.stored {
		if !b.entry.Importing && (newest == nil || b.entry.Created > newest.entry.Created) {
			newest = b
		}
	}
	return newest
}

func (w *writeLister) watermarkOf(b *storedBucket) *watermark {
	if w.listed[b.entry.Created] == nil {
		w.listed[b.entry.Created] = new(watermark)
	}
	return w.listed[b.entry.Created]
}

// resumeAt goes back to the bucket of a point that two branches share. It can be nil.
func (w *writeLister) resumeAt(b *storedBucket) {
	w.vanished = b == nil
	if b != nil {
		w.previous = w.watermarkOf(b)
		w.previous.revision = b.newest
	}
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
			c.Breaks = append(c.Breaks, Break{p.time(), Vanished})
		}
		w.vanished = true
		return
	}
	mark := w.watermarkOf(b)
	switch {
	case w.previous == nil:
	case mark != w.previous:
		c.Breaks = append(c.Breaks, Break{p.time(), Recreated})
	case b.newest < mark.revision, b.pending.repeatsRevisions:
		c.Breaks = append(c.Breaks, Break{p.time(), Rewound})
	default:
		written := b.newest - mark.revision
		c.Unsaved += written - min(b.pending.count, written)
	}
	w.previous = mark
	w.vanished = false
	if c.First.IsZero() || p.time().Before(c.First) {
		c.First = p.time()
	}
	if p.time().After(c.Last) {
		c.Last = p.time()
	}
}

// flush yields the pending writes of a bucket.
func (w *writeLister) flush(saved time.Time, b *storedBucket) error {
	found := b.pending
	b.pending = findings{}
	mark := w.watermarkOf(b)
	mark.revision = b.newest
	mark.created = max(mark.created, found.lastCreated)
	write := Write{TTL: b.entry.TTL, Saved: saved}
	for _, at := range found.inOrder() {
		var err error
		write.Record, err = w.records.read(found.pieces[at.piece], at)
		if err != nil {
			return err
		}
		write.Superseded = at.superseded
		if err := w.yield(&write); err != nil {
			return err
		}
	}
	return nil
}
