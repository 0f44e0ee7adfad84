package removal

import (
	"context"
	"slices"
	"time"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/seam"
)

// A Stream answers the questions of a [Finder]. Others can write and purge before, during and after
// each call. A method without a context makes no request.
type Stream interface {
	// Latest returns the most recent info.
	Latest() Info
	// CatchUp returns an info when the local bucket has every write of that info. It then removes
	// the known revisions from the local bucket, and returns how many those were.
	CatchUp(ctx context.Context, known Known) (info Info, removed int, err error)
	// Count counts the messages of the local bucket's keys from a revision on.
	Count(ctx context.Context, from uint64, needsLeader bool) (Count, error)
	// FindGone returns the revisions of those suspects that the stream no longer holds.
	FindGone(ctx context.Context, suspects []*engine.Version, needsLeader bool) ([]uint64, error)
	// Absent returns those of some ascending revisions that the leader does not hold. It lists
	// their whole range.
	Absent(ctx context.Context, revisions []uint64) ([]uint64, error)
	// Scan compares an inventory with the leader's messages in a range of revisions. It fails if
	// the local bucket lacks one that it should hold.
	Scan(ctx context.Context, local *Inventory, from, to uint64) (Scan, error)
	// DeletedListFits reports whether CatchUp may be called with Known.Deleted.
	DeletedListFits() bool
	// Hurry exempts requests from the budget until relax is called.
	Hurry() (relax func())
}

// A Local is the cache or replica that follows a [Stream]. It receives writes concurrently.
type Local interface {
	// Engine returns the engine, which the first CatchUp of a new local bucket can replace.
	Engine() seam.Engine
	// StartTally begins to record the growth by each record after a revision, until StopTally.
	StartTally(after uint64)
	StopTally()
	// SizeBefore returns how many revisions after one the local bucket held before the tallied
	// records for which isLater is true.
	SizeBefore(isLater func(Growth) bool, after uint64) int
	// HasUnmatchedAfter reports whether a message after a revision makes the counts differ.
	HasUnmatchedAfter(revision uint64) bool
}

// An Info is the state of the whole stream, with the names of a NATS server.
type Info struct {
	LastSeq, Msgs       uint64
	NumDeleted          int
	LastTime, TimeStamp time.Time // by the server's clock
	Sent                time.Time // of the request, by the local clock
}

// Known is what CatchUp removes from the local bucket, beyond what the stream's first revision
// implies.
type Known struct {
	Deleted bool     // the revisions that the stream lists as deleted
	Lost    []uint64 // these revisions, which were gone before the call
}

// A Count is the number of messages of the local bucket's keys at some time.
type Count struct {
	Messages uint64
	At       int64 // by the server's clock, in Unix nanoseconds
	OnLeader bool
}

// precedes reports whether a count cannot include a record.
func (c Count) precedes(g Growth) bool { return g.Created > c.At }

// A Scan is how the stream differs from an inventory in a range of revisions.
type Scan struct {
	Gone      []uint64 // only in the inventory
	Unmatched int      // messages that the local bucket cannot hold
	Took      time.Duration
}

// A Growth is a record with the revisions that it has trimmed.
type Growth struct {
	Revision uint64
	Created  int64
	Trimmed  []uint64 // ascending
}

// After returns by how much the record has changed the number of revisions after an older one.
func (g Growth) After(revision uint64) int {
	older, _ := slices.BinarySearch(g.Trimmed, revision+1)
	return 1 - len(g.Trimmed[older:])
}

// An Audit says whether the whole stream must be scanned. CatchUp can set it during a check.
type Audit struct {
	Due bool // the local bucket may have dropped a revision that the stream retains
}

// Options configure a [Finder]. Audit, Hints and Presumed outlive it.
type Options struct {
	Partial  bool          // the local bucket has only some keys, which an Info does not count
	Interval time.Duration // between the checks of a quiet bucket
	Audit    *Audit
	Hints    *Hints
	Presumed *Presumed
}

// A Finder checks one local bucket during one session. It is not safe for concurrent use.
type Finder struct {
	stream   Stream
	local    Local
	partial  bool
	interval time.Duration
	audit    *Audit
	hints    *Hints
	presumed *Presumed

	matched   time.Time // when the local bucket last held exactly the stream's messages
	dropped   uint64    // how many messages the stream had dropped by then; see comparePartial
	audited   time.Time
	nextScan  time.Time // no background scan starts earlier
	hinted    []uint64  // the revisions that hints have named since the last match
	unmatched int       // messages that the last audit found and the local bucket cannot hold
}

// New returns a Finder.
func New(s Stream, l Local, o Options) *Finder {
	return &Finder{stream: s, local: l, partial: o.Partial, interval: o.Interval, audit: o.Audit, hints: o.Hints, presumed: o.Presumed}
}
