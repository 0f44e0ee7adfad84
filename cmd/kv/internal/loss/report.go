package loss

import (
	"slices"
	"time"

	repo "github.com/revkv/kv/internal/outer/repository"
)

// A Report says what the replacements of the database in a repository have lost.
type Report struct {
	// Losses are the unrepaired losses, beginning with the latest. Their missing keys are disjoint.
	Losses []*Loss
	// Deleted are the buckets that still lacked keys of a loss when they were deleted.
	Deleted []string
	// Replaced is the time of the last point before the latest replacement, or zero.
	Replaced time.Time
	// Undecided is the time of the last point before a replacement of which too few points
	// remain to tell whether keys are missing, or zero.
	Undecided time.Time
	// Unexamined is the time of the last point before the replacement at which [FindLatest] has
	// stopped, or zero.
	Unexamined time.Time
	// Unseen is the error for the keys that unseen shreds hide in the last point of a lost generation, or nil.
	Unseen error
	// Err is the error that has ended the search. Losses then has only the later losses.
	Err error

	repository *repository
}

// IsLost reports whether any loss lacks the bucket or some of its keys.
func (r *Report) IsLost(bucket string) bool {
	return slices.ContainsFunc(r.Losses, func(l *Loss) bool { return slices.Contains(l.LostBuckets(), bucket) })
}

// A Loss is a generation of the database of which all later points lack something.
type Loss struct {
	Point   *repo.Point // its last point
	Buckets []Bucket
	// IsUncertain means that some later points are gone. A key that was deleted in them looks lost
	// once its marker is gone too.
	IsUncertain bool
	// IsPartOfDatabase means that other buckets have continued.
	IsPartOfDatabase bool

	state *state // at Point
}

// IsOfServer reports whether the lost database was a server, and not a directory.
func (l *Loss) IsOfServer() bool { return l.state.isOfServer() }

// LostBuckets returns the names of the buckets that are missing, or lack keys.
func (l *Loss) LostBuckets() (names []string) {
	for _, b := range l.Buckets {
		if b.IsLost() {
			names = append(names, b.Name)
		}
	}
	return names
}

// CompleteAt returns the time up to which the last point has all writes of its buckets. That can be
// before the point: a server is unreachable before it comes back empty.
func (l *Loss) CompleteAt() time.Time {
	at := l.Point.Time
	for _, s := range l.Point.Stale {
		at = earlier(at, s.Time)
	}
	return at
}

// A Bucket is a bucket of a lost generation. It can have lost nothing, if all its keys were written
// again.
type Bucket struct {
	Name    string
	Missing map[string]bool // the keys of which no later point has had a revision
	IsGone  bool            // no later point has had a bucket of this name
}

// IsLost reports whether the bucket or any of its keys is missing.
func (b Bucket) IsLost() bool { return b.IsGone || len(b.Missing) > 0 }
