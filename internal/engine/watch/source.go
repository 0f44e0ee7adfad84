package watch

import (
	"context"
	"iter"

	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine/index"
)

// A bucket is all that watchers know of an engine.
type bucket struct {
	index  *index.Index
	mu     *ctxsync.Latch // "the lock", which the writers of the index hold
	source Source
}

// A Source knows what the index does not: the time, the configuration, and the values. Unless a
// method says otherwise, it is called without the lock, and may take it.
type Source interface {
	// Admit returns why no watcher can start after a position, or nil. The lock is held.
	Admit(seen uint64) error
	// OpenView opens a view at a time. If withUnannounced is set, the view also has the expired newest
	// version of each key whose older values may expire later: see IsAnnounced. The lock is held.
	OpenView(now int64, withUnannounced bool) *View
	// Now returns the time by which versions expire.
	Now() int64
	// ExpireDue drops a batch of expired versions if that needs no I/O.
	ExpireDue()
	// Expired reports whether v has expired.
	Expired(v *index.Version) bool
	// IsAnnounced reports whether no older value of its key expires after newest.
	IsAnnounced(newest *index.Version) bool
	// EndsEarly reports whether v is a value that is removed before the deadline its followers know.
	// The lock is held.
	EndsEarly(v *index.Version) bool
	// Unmarked yields the versions of [Registry.AnnounceUnmarked] whose limit markers are not published
	// yet, without their values. The lock is held.
	Unmarked() iter.Seq[*index.Version]
	// Newer counts the kept versions of its key after v. It is not ok if the key is gone.
	Newer(v *index.Version) (n int, ok bool)
	// Value returns a copy of the value of v. It is not ok if that was reclaimed.
	Value(v *index.Version) (value []byte, ok bool, err error)
	// PrefetchRun prefetches the values of versions in revision order.
	PrefetchRun(versions []*index.Version)
}

// A View is a snapshot of the index at a time.
type View struct {
	Reader
	Snapshot       *index.Snapshot
	Revision       uint64
	NothingExpired bool // so the counts of the index are those of the view
}

// A Reader reads a view without the versions that had expired when it was opened, except for those
// that withUnannounced adds. Its methods are called without the lock. Without history, they yield
// only the newest version of each key.
type Reader interface {
	// Prepare builds the B-trees for a range. After an error it closes the view.
	Prepare(ctx context.Context, r *index.Range, markers bool) error
	// NewestOf returns the newest version of the key of v. It can be nil if the view is closed.
	NewestOf(v *index.Version) *index.Version
	// NextBatch returns the first versions of VersionsAfter, and up to which revision it has read.
	NextBatch(buffer []*index.Version, lent *index.Copies, after uint64, p *subject.Set, history bool) ([]*index.Version, uint64)
	// ReadsBatches reports whether ReadValues is faster than [Source.Value].
	ReadsBatches() bool
	// ReadValues reads the values of a result of NextBatch into slices of their sizes. It skips the
	// slices that are nil, and replaces those by nil that it cannot fill.
	ReadValues(batch []*index.Version, values [][]byte)
	// VersionsAfter yields the matching versions after a revision, in revision order.
	VersionsAfter(after uint64, p *subject.Set, history bool) iter.Seq[*index.Version]
	// VersionsOf yields the matching versions in key order.
	VersionsOf(r *index.Range, history, markers bool) iter.Seq[*index.Version]
	// HasAged reports whether v has expired by now, under the TTL that the bucket had at the opening.
	HasAged(v *index.Version) bool
	// Close releases the versions that the view retains.
	Close()
}
