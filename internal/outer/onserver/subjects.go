package onserver

import (
	"context"
	"slices"
	"strings"
)

// The subject of a key is $KV.<bucket>.<key>.
const (
	subjectRoot  = "$KV."
	streamPrefix = "KV_"

	// AnyBucket is the prefix that matches the keys of every bucket.
	AnyBucket = subjectRoot + "*."
)

// Subjects are the settings of a stream that determine the subjects of its keys.
type Subjects struct {
	Stream       string
	Origin       string   // the stream that it mirrors, or ""
	Destinations []string // of the mirror's subject transforms; "" keeps a subject
}

// Written returns the prefix to which clients publish. A mirror is written through its origin.
func (s Subjects) Written() string {
	stream := s.Stream
	if s.Origin != "" {
		stream = s.Origin
	}
	return subjectRoot + strings.TrimPrefix(stream, streamPrefix) + "."
}

// Stored returns the prefix of the stored messages, for filters and [CutKey]. The settings of a
// mirror do not tell the bucket in its subjects, because its origin can be a mirror too.
func (s Subjects) Stored() string {
	if s.Origin != "" {
		return AnyBucket
	}
	return s.Written()
}

// CanHoldKeys reports false for a mirror that moves all its subjects out of the buckets.
func (s Subjects) CanHoldKeys() bool {
	return len(s.Destinations) == 0 || slices.ContainsFunc(s.Destinations, func(to string) bool {
		return to == "" || to == ">" || strings.HasPrefix(to, subjectRoot)
	})
}

// Readable is Stored for requests to a server. Permissions can name the subjects of one bucket, so
// it returns AnyBucket only if a mirror has other subjects than its settings suggest. getLast
// requests the last message that matches a filter.
func (s Subjects) Readable(ctx context.Context, stream *Stream, getLast func(ctx context.Context, filter string) error) (string, error) {
	prefix := s.suggested()
	if s.Origin == "" || prefix == AnyBucket {
		return prefix, nil
	}
	filter := prefix + ">"
	err := stream.UnlessDenied(ctx, func(ctx context.Context) error { return getLast(ctx, filter) })
	if err == nil {
		return prefix, nil
	}
	i, err := stream.countSubjects(ctx, filter) // it needs no further permission
	if err == nil && i.State.Messages > 0 && i.Total == 0 {
		return AnyBucket, nil
	}
	return prefix, err
}

// suggested returns the prefix of the stored messages, provided that the origin is no mirror.
func (s Subjects) suggested() string {
	var prefixes []string
	for _, to := range s.Destinations {
		prefix := s.Written()
		if key, ok := CutKey(to, AnyBucket); ok {
			prefix = strings.TrimSuffix(to, key)
		}
		prefixes = append(prefixes, prefix)
	}
	switch len(slices.Compact(prefixes)) {
	case 0:
		return s.Written()
	case 1:
		return prefixes[0]
	}
	return AnyBucket
}

// CutKey returns the key in a subject, and whether the subject matches the prefix.
func CutKey(subject, prefix string) (key string, ok bool) {
	if prefix != AnyBucket {
		return strings.CutPrefix(subject, prefix)
	}
	rest, isBucket := strings.CutPrefix(subject, subjectRoot)
	_, key, hasKey := strings.Cut(rest, ".")
	if !isBucket || !hasKey {
		return subject, false
	}
	return key, true
}
