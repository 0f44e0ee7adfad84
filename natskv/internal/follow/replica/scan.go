package replica

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// expiryGrace covers the messages that expire between the last stream info and their listing.
const expiryGrace = 2 * time.Second

// engine returns the engine of the target.
func (s *session) engine() seam.Engine { return inside.KV.EngineOf(s.target.Bucket()) }

// A scanResult is how the stream differs from an inventory in a range of revisions.
type scanResult struct {
	gone      []uint64 // only in the inventory; meaningless if the listing selects keys
	common    uint64   // the newest revision in both, or 0
	missing   uint64   // a revision that the leader holds and the local bucket should hold, or 0
	unmatched int      // messages that the local bucket cannot hold
}

// scan compares an inventory with the headers of the stream's messages. If a revision has another
// timestamp in the stream, the error is a resyncError.
//
// The inventory must precede the scan. Then a revision that it lacks had been superseded before the
// leader listed it.
func (s *session) scan(ctx context.Context, local *removal.Inventory, l listing) (scanResult, error) {
	var result scanResult
	rest := local.Between(l.from, l.to)
	l.visit = func(d *delivery, onLeader bool) (more bool, err error) {
		if d.revision > l.to {
			return false, nil
		}
		n, listed := slices.BinarySearch(rest, d.revision)
		result.gone = append(result.gone, rest[:n]...)
		rest = rest[n:]
		if listed {
			rest = rest[1:]
		}
		switch created := s.target.Created(d.revision); {
		case created == d.created:
			result.common = d.revision
		case created != 0:
			return false, errOtherRevision(d.revision)
		case !listed && onLeader:
			return s.explainAbsence(d, local, &result)
		}
		return true, nil
	}
	if l.from > l.to {
		return result, nil
	}
	err := s.list(ctx, l)
	result.gone = append(result.gone, rest...)
	return result, err
}

func errOtherRevision(revision uint64) error {
	return &resyncError{reason: fmt.Sprintf("the stream has another revision %d", revision)}
}

// explainAbsence classifies a message that the local bucket does not hold, and reports whether the
// scan should continue.
func (s *session) explainAbsence(d *delivery, local *removal.Inventory, result *scanResult) (more bool, err error) {
	r, err := s.layout.recordOf(d, &s.source)
	if err != nil {
		return false, err
	}
	deadline := int64(math.MaxInt64)
	if maxAge := s.info.Config.MaxAge; maxAge > 0 && !r.neverExpires {
		deadline = r.Created + int64(maxAge)
	}
	if r.Deadline != 0 {
		deadline = min(deadline, r.Deadline)
	}
	switch {
	case deadline <= s.info.TimeStamp.Add(expiryGrace).UnixNano():
		// The server is late in removing it.
	case r.unstorable || local.Purged[r.Key] > r.Revision:
		// A purge marker without a rollup header removes nothing on a server.
		result.unmatched++
	case s.isOwned() && s.NewestOf(r.Key) > r.Revision:
		// A shorter history is better than a new local bucket, which would stop the watchers of the
		// bucket.
		result.unmatched++
	default:
		result.missing = r.Revision
		return false, nil
	}
	return true, nil
}
