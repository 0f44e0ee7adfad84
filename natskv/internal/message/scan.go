package message

import (
	"cmp"
	"context"
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A Scanner reads the entries that a watcher begins with, in order of revision.
type Scanner struct {
	ctx     context.Context
	Watcher *kv.Watcher // nil if there are no entries
	Err     error       // why entries has ended early
}

// Scan returns a scanner of the keys that match one of the patterns. The caller ranges over its entries.
func Scan(ctx context.Context, b *kv.Bucket, patterns []string, opts ...kv.WatchOption) *Scanner {
	w, err := b.WatchFiltered(ctx, patterns, append(opts, kv.AnyKey())...)
	return &Scanner{ctx, w, err}
}

// ScanFilter is Scan for the filter of a client.
func ScanFilter(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) *Scanner {
	pattern, err := streamcfg.PatternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return &Scanner{Err: err}
	}
	return Scan(ctx, b, []string{pattern}, opts...)
}

// Entries yields the entries, and then ends the scanner.
func (s *Scanner) Entries(yield func(kv.Entry) bool) {
	if s.Watcher == nil {
		return
	}
	defer s.Watcher.Stop()
	for e, err := range s.Watcher.Events(s.ctx) {
		if s.Err = err; err != nil || e.CaughtUp || !e.Gone && !yield(e.Entry) {
			return
		}
	}
}

// First returns the first entry.
func (s *Scanner) First() (kv.Entry, error) {
	for e := range s.Entries {
		return e, nil
	}
	return kv.Entry{}, cmp.Or(s.Err, jserr.ErrNoMessage)
}

// Last returns the last entry.
func (s *Scanner) Last() (last kv.Entry, err error) {
	err = jserr.ErrNoMessage
	for last = range s.Entries {
		err = nil
	}
	return last, cmp.Or(s.Err, err)
}

// EntryAt returns the entry of a revision, marker or not, if its key matches a pattern.
func EntryAt(ctx context.Context, b *kv.Bucket, pattern string, revision uint64, opts ...kv.WatchOption) (kv.Entry, error) {
	e, err := Scan(ctx, b, []string{pattern}, append(opts, kv.ResumeFromRevision(max(revision, 1)))...).First()
	if err == nil && e.Revision != revision {
		return kv.Entry{}, jserr.ErrNoMessage
	}
	return e, err
}

// LastEntry returns the newest entry, marker or not, of the keys that match the filter of a client.
func LastEntry(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) (kv.Entry, error) {
	pattern, err := streamcfg.PatternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return kv.Entry{}, jserr.ErrNoMessage
	}
	if !broker.HasWildcard(pattern) { // a single key needs no watcher, unless it is just being written
		if e, err := b.Get(ctx, pattern); !errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrInvalidKey) {
			return e, err
		}
		if e, err := Newest(ctx, b, pattern); err != nil || e.Revision == 0 {
			return e, cmp.Or(err, jserr.ErrNoMessage)
		} else if e.Operation != kv.Put {
			return e, nil
		}
	}
	return Scan(ctx, b, []string{pattern}, opts...).Last()
}

func IsDeleted(b *kv.Bucket) bool {
	_, err := b.Newest(context.Background(), "any")
	return errors.Is(err, kv.ErrBucketDeleted)
}

// Newest returns the newest entry of a key without its value, marker or not. If the key has none,
// it returns a zero entry.
func Newest(ctx context.Context, b *kv.Bucket, key string) (kv.Entry, error) {
	newest, err := b.Newest(ctx, key)
	if errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey) { // other clients can have written any key
		return kv.Entry{}, nil
	}
	return newest, err
}
