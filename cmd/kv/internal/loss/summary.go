package loss

import (
	"context"
	"time"

	"github.com/revkv/kv"
)

// A summary describes the buckets of a point, by name.
type summary map[string]bucketSummary

type bucketSummary struct {
	kv.Status
	isReplica bool
}

func summarize(ctx context.Context, db *kv.DB) (summary, error) {
	names, err := db.BucketNames(ctx)
	if err != nil {
		return nil, err
	}
	s := summary{}
	for _, name := range names {
		b, err := db.Bucket(ctx, name)
		if err != nil {
			return nil, err
		}
		status, err := b.Status(ctx)
		if err != nil {
			return nil, err
		}
		s[name] = bucketSummary{Status: status, isReplica: b.IsReplica()}
	}
	return s, nil
}

// isOfServer reports whether all buckets are replicas, as in the backup of a server.
func (s summary) isOfServer() bool {
	for _, b := range s {
		if !b.isReplica {
			return false
		}
	}
	return true
}

// oldest returns the time of the oldest revision or bucket, or zero if there is none. A replica
// counts only by its revisions, because its creation says nothing about the server. Beside ordinary
// buckets it does not count at all, because an empty directory downloads those revisions again.
func (s summary) oldest() (oldest time.Time) {
	isOfServer := s.isOfServer()
	for _, b := range s {
		if isOfServer || !b.isReplica {
			oldest = earlier(oldest, b.OldestCreated)
		}
		if !b.isReplica {
			oldest = earlier(oldest, b.Created)
		}
	}
	return oldest
}

// end returns the time of the newest revision or bucket. The creation of a replica counts only if
// there is no other time. The time of the point would not do: it is from another clock than the
// revisions of a server, and a partial point can be saved after the next server has taken writes.
func (s summary) end() time.Time {
	var end, replicated time.Time
	for _, b := range s {
		end = later(end, b.NewestCreated)
		if b.isReplica {
			replicated = later(replicated, b.Created)
		} else {
			end = later(end, b.Created)
		}
	}
	if end.IsZero() {
		return replicated
	}
	return end
}

// includes reports whether a revision or a bucket of that time is from this generation or an
// earlier one. It is false for the zero time.
func (s summary) includes(written time.Time) bool {
	return !written.IsZero() && !written.After(s.end())
}

// mayContinue reports whether the revision numbers allow that old was moved here, and that all its
// revisions were replaced since. It matters once the first points after a move are pruned. A bucket
// that began empty has used the low numbers again, and usually still keeps one of them.
func (s summary) mayContinue(old summary) bool {
	hasCommon := false
	for name, b := range s {
		moved := old[name].Newest
		if moved == 0 {
			continue
		}
		if b.Newest < moved || b.Oldest != 0 && b.Oldest <= moved {
			return false
		}
		hasCommon = true
	}
	return hasCommon
}

// earlier returns the earlier of two times, of which a zero one does not count.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
