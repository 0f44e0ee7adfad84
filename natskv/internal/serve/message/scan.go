package message

import (
	"context"
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A Scanner reads the current entries of a bucket once, in revision order.
type Scanner struct {
	ctx     context.Context
	Watcher *kv.Watcher // nil if there are no entries
	Err     error       // why Entries stopped early
}

// Scan returns a scanner of the keys that match any of the patterns. The caller must consume it
// with Entries, First or Last.
func Scan(ctx context.Context, b *kv.Bucket, patterns []string, opts ...kv.WatchOption) *Scanner {
	w, err := b.WatchFiltered(ctx, patterns, append(opts, kv.AnyKey())...)
	return &Scanner{ctx, w, err}
}

// ScanFilter is Scan for a subject filter.
func ScanFilter(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) *Scanner {
	pattern, err := streamcfg.PatternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return &Scanner{Err: err}
	}
	return Scan(ctx, b, []string{pattern}, opts...)
}

// Entries yields the entries, and releases the scanner.
func (s *Scanner) Entries(yield func(kv.Entry) bool) {
	if s.Watcher == nil {
		return
	}
	defer s.Watcher.Stop()
	for e, err := range s.Watcher.Events(s.ctx) {
		s.Err = err
		if err != nil || e.CaughtUp {
			return
		}
		if !e.Gone && !yield(e.Entry) {
			return
		}
	}
}

// First returns the first entry, or jserr.ErrNoMessage.
func (s *Scanner) First() (kv.Entry, error) {
	for e := range s.Entries {
		return e, nil
	}
	if s.Err != nil {
		return kv.Entry{}, s.Err
	}
	return kv.Entry{}, jserr.ErrNoMessage
}

// Last returns the last entry, or jserr.ErrNoMessage.
func (s *Scanner) Last() (kv.Entry, error) {
	var last kv.Entry
	for e := range s.Entries {
		last = e
	}
	if s.Err == nil && last.Revision == 0 {
		return last, jserr.ErrNoMessage
	}
	return last, s.Err
}

// EntryAt returns the value or marker with a revision, if its key matches the pattern.
func EntryAt(ctx context.Context, b *kv.Bucket, pattern string, revision uint64, opts ...kv.WatchOption) (kv.Entry, error) {
	opts = append(opts, kv.ResumeFromRevision(max(revision, 1)))
	e, err := Scan(ctx, b, []string{pattern}, opts...).First()
	if err == nil && e.Revision != revision {
		return kv.Entry{}, jserr.ErrNoMessage
	}
	return e, err
}

// LastEntry returns the newest value or marker among the keys that match a subject filter.
func LastEntry(ctx context.Context, b *kv.Bucket, filter string, opts ...kv.WatchOption) (kv.Entry, error) {
	pattern, err := streamcfg.PatternOf(b.Name(), filter)
	if err != nil || pattern == "" {
		return kv.Entry{}, jserr.ErrNoMessage
	}
	if broker.HasWildcard(pattern) {
		return Scan(ctx, b, []string{pattern}, opts...).Last()
	}
	e, err := b.Get(ctx, pattern)
	if !isMissing(err) {
		return e, err
	}
	e, err = Newest(ctx, b, pattern)
	switch {
	case err != nil:
		return e, err
	case e.Revision == 0:
		return e, jserr.ErrNoMessage
	case e.Operation == kv.Put: // written since Get, and Newest has not read the value
		return Scan(ctx, b, []string{pattern}, opts...).Last()
	}
	return e, nil
}

// isMissing reports whether a read has failed because the key has no value. Clients may ask for
// keys that the engine considers invalid.
func isMissing(err error) bool {
	return errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey)
}

// IsDeleted reports whether a bucket has been deleted.
func IsDeleted(b *kv.Bucket) bool {
	_, err := b.Newest(context.Background(), "any")
	return errors.Is(err, kv.ErrBucketDeleted)
}

// Newest returns the newest entry of a key, which may be a marker, without its value. It returns a
// zero entry if the key has none.
func Newest(ctx context.Context, b *kv.Bucket, key string) (kv.Entry, error) {
	newest, err := b.Newest(ctx, key)
	if isMissing(err) {
		return kv.Entry{}, nil
	}
	return newest, err
}
