package natskv

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
)

// A scanner reads the entries that a watcher begins with, in order of revision.
type scanner struct {
	ctx     context.Context
	watcher *kv.Watcher // nil if there are no entries
	err     error       // why entries has ended early
}

// scan returns a scanner of the keys that match one of the patterns. The caller ranges over its entries.
func scan(ctx context.Context, b *kv.Bucket, patterns []string, opts ...kv.WatchOption) *scanner {
	w, err := b.WatchFiltered(ctx, patterns, append(opts, kv.AnyKey())...)
	return &scanner{ctx, w, err}
}

// scanFilter is scan for the filter of a client.
func scanFilter(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) *scanner {
	pattern, err := patternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return &scanner{err: err}
	}
	return scan(ctx, b, []string{pattern}, opts...)
}

// entries yields the entries, and then ends the scanner.
func (s *scanner) entries(yield func(kv.Entry) bool) {
	if s.watcher == nil {
		return
	}
	defer s.watcher.Stop()
	for e, err := range s.watcher.Events(s.ctx) {
		if s.err = err; err != nil || e.CaughtUp || !e.Gone && !yield(e.Entry) {
			return
		}
	}
}

var errNoMessage error = apiError(404, jetstream.JSErrCodeMessageNotFound, "no message found")

// first returns the first entry.
func (s *scanner) first() (kv.Entry, error) {
	for e := range s.entries {
		return e, nil
	}
	return kv.Entry{}, cmp.Or(s.err, errNoMessage)
}

// last returns the last entry.
func (s *scanner) last() (last kv.Entry, err error) {
	err = errNoMessage
	for last = range s.entries {
		err = nil
	}
	return last, cmp.Or(s.err, err)
}

// entryAt returns the entry of a revision, marker or not, if its key matches a pattern.
func entryAt(ctx context.Context, b *kv.Bucket, pattern string, revision uint64, opts ...kv.WatchOption) (kv.Entry, error) {
	e, err := scan(ctx, b, []string{pattern}, append(opts, kv.ResumeFromRevision(max(revision, 1)))...).first()
	if err == nil && e.Revision != revision {
		return kv.Entry{}, errNoMessage
	}
	return e, err
}

// lastEntry returns the newest entry, marker or not, of the keys that match the filter of a client.
func lastEntry(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) (kv.Entry, error) {
	pattern, err := patternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return kv.Entry{}, errNoMessage
	}
	if !broker.HasWildcard(pattern) { // a single key needs no watcher, unless it is just being written
		if e, err := b.Get(ctx, pattern); !errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrInvalidKey) {
			return e, err
		}
		if e, err := newestOf(ctx, b, pattern); err != nil || e.Revision == 0 {
			return e, cmp.Or(err, errNoMessage)
		} else if e.Operation != kv.Put {
			return e, nil
		}
	}
	return scan(ctx, b, []string{pattern}, opts...).last()
}
