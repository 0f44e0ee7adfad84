package rollback

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/onserver"
)

// A Span is the range of revisions that a rollback has written. A rollback of that range undoes it,
// if it leaves out the keys of other clients.
type Span struct {
	After, Until uint64
	// Others has the keys that other clients have written within the range, in ascending order. In
	// a directory it is empty if the rollback was one commit.
	Others []string
}

// FindSpan returns the revisions of b that have reverted some changes. They belong to keys that match
// a pattern and have a prefix. planned is the revision of the bucket when the plan was made.
//
// Each write was conditional, so it is the first revision of its key after the one in the plan.
func FindSpan(ctx context.Context, b backend.Bucket, pattern, prefix string, planned uint64, reverted []kv.Change) (Span, error) {
	status, err := b.Status(ctx)
	if err != nil {
		return Span{}, err
	}
	isEvicted := func(c kv.Change) bool { return c.Now.Operation == kv.Put && c.Now.Revision < status.Oldest }
	if status.Config.Evict && slices.ContainsFunc(reverted, isEvicted) {
		return Span{}, errors.New("the bucket has evicted values that were replaced")
	}
	if err := CheckHistoryKept(b, reverted); err != nil {
		return Span{}, err
	}
	isMirror := b.Place().IsMirror // it receives the writes from its origin, with a delay
	if !isMirror && status.Newest == planned+uint64(len(reverted)) {
		return Span{After: planned, Until: status.Newest}, nil
	}
	if isMirror {
		const patience = 5 * time.Second
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, patience)
		defer cancel()
	}
	replaced := make(map[string]uint64, len(reverted)) // by the writes that are still to come
	for _, c := range reverted {
		replaced[c.Now.Key] = c.Now.Revision
	}
	var span Span
	others := map[string]bool{}
	for e, err := range b.Watch(ctx, backend.Watch{Pattern: pattern, Prefix: prefix, From: planned + 1, MetaOnly: true, Follow: isMirror}) {
		if err != nil {
			return Span{}, fmt.Errorf("its revisions cannot be read: %w", err)
		}
		previous, isPending := replaced[e.Key]
		// A rollback never purges. Such a marker is of another client, and has removed the write.
		if isPending && e.Revision > previous && e.Operation != kv.Purge {
			if span.Until == 0 {
				span.After = e.Revision - 1
			}
			span.Until = e.Revision
			delete(replaced, e.Key)
		} else if span.Until > 0 && strings.HasPrefix(e.Key, prefix) {
			others[e.Key] = true
		}
		if len(replaced) == 0 {
			span.Others = slices.Sorted(maps.Keys(others))
			return span, nil
		}
	}
	return Span{}, errors.New("the bucket has not kept all its writes")
}

// CheckHistoryKept returns an error if reverting some changes has removed the revisions that an
// undo needs. In the bucket of a database on a server, a value with a TTL removes the history of
// its key.
func CheckHistoryKept(b backend.Bucket, reverted []kv.Change) error {
	if !b.Place().TTLRemovesHistory {
		return nil
	}
	for i := range reverted {
		if c := &reverted[i]; !onserver.DeadlineBefore(c).IsZero() && c.Now.Revision > 0 {
			return errors.New("a value with a TTL has removed the history of its key")
		}
	}
	return nil
}
