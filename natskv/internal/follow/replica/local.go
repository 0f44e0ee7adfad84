package replica

import (
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/natskv/internal/adapter"
	"github.com/revkv/kv/natskv/internal/serve/message"
)

// A Local is a complete local bucket. It serves reads.
type Local struct {
	*adapter.Bucket
	replica *kv.Replica
	keys    keySet
	history int    // equal in two local buckets if a revision means the same in both
	rename  string // the bucket's name on the server, if the local bucket has another one
}

// IsFull reports whether there is a local bucket, and it holds all keys.
func (c *Local) IsFull() bool { return c != nil && c.keys.patterns == nil }

// Has reports whether there is a local bucket, and it holds all keys that match the patterns.
func (c *Local) Has(patterns []string) bool { return c != nil && c.keys.covers(patterns) }

// Entry returns an entry of the local bucket under the bucket's name on the server. It accepts nil.
func (c *Local) Entry(e jetstream.KeyValueEntry) jetstream.KeyValueEntry {
	if c.rename == "" || e == nil {
		return e
	}
	return renamedEntry{e, c.rename}
}

// StatusOf returns a status of the local bucket under the bucket's name on the server. It accepts
// nil.
func (c *Local) StatusOf(s jetstream.KeyValueStatus) jetstream.KeyValueStatus {
	if c.rename == "" || s == nil {
		return s
	}
	return renamedStatus{s, c.rename}
}

type renamedEntry struct {
	jetstream.KeyValueEntry
	bucket string
}

func (e renamedEntry) Bucket() string { return e.bucket }

// Details implements [message.Detailed], as every entry of a local bucket does.
func (e renamedEntry) Details() (kv.Entry, *kv.Bucket) {
	return e.KeyValueEntry.(message.Detailed).Details()
}

type renamedStatus struct {
	jetstream.KeyValueStatus
	bucket string
}

func (s renamedStatus) Bucket() string { return s.bucket }

func (s renamedStatus) Config() jetstream.KeyValueConfig {
	cfg := s.KeyValueStatus.Config()
	cfg.Bucket = s.bucket
	return cfg
}

// A keySet is the keys of a replica. The zero value is all keys.
type keySet struct {
	patterns []string
	tree     *subject.Tree[bool]
}

// newKeySet returns the keys that match valid patterns, or all keys if patterns is nil.
func newKeySet(patterns []string) keySet {
	if patterns == nil {
		return keySet{}
	}
	set := keySet{patterns: patterns, tree: new(subject.Tree[bool])}
	for _, pattern := range patterns {
		parsed, _ := subject.Parse(pattern)
		set.tree.Add(parsed, true)
	}
	return set
}

// covers reports whether the set contains every key that matches one of the patterns. It covers
// invalid patterns, so that the local bucket reports them without a request.
func (s keySet) covers(patterns []string) bool {
	if s.patterns == nil {
		return true
	}
	for _, pattern := range patterns {
		parsed, fault := subject.ParseForeign(pattern)
		covered := fault != ""
		s.tree.Covering(parsed, func(bool) { covered = true })
		if !covered {
			return false
		}
	}
	return true
}

// overlaps reports whether the set contains any key that matches one of the patterns.
func (s keySet) overlaps(patterns []string) bool {
	if s.patterns == nil {
		return true
	}
	return slices.ContainsFunc(patterns, func(a string) bool {
		return slices.ContainsFunc(s.patterns, func(b string) bool { return patternsOverlap(a, b) })
	})
}

// patternsOverlap reports whether some key matches both patterns.
func patternsOverlap(a, b string) bool {
	for {
		tokenA, restA, moreA := strings.Cut(a, ".")
		tokenB, restB, moreB := strings.Cut(b, ".")
		switch {
		case tokenA == ">" || tokenB == ">":
			return true
		case tokenA != tokenB && tokenA != "*" && tokenB != "*":
			return false
		case !moreA || !moreB:
			return moreA == moreB
		}
		a, b = restA, restB
	}
}
