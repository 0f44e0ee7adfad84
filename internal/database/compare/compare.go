// Package compare pairs the keys of a bucket with those of an older copy, such as a backup, for
// kv.Bucket.ChangesFrom. The comment of that method has the rules for keys whose earlier state the
// copy does not show.
package compare

import (
	"context"
	"iter"
	"slices"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/database"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/shred"
)

// A Comparison merges the listings of two buckets.
type Comparison struct {
	Before, Now Listing

	// These describe the old bucket.
	Known    []subject.Pattern  // the keys whose state it knows: all, unless it is a partial replica
	Absences *database.Absences // why a key has no value in it
	Shredded *shred.Filter      // which of its values have been shredded since

	OnShredded func(key string) // gets each key whose old value counts as never written
}

// A Reason says why the state of a key in the old bucket is not compared.
type Reason int

// These are the reasons.
const (
	Renewed  Reason = iota // its value has expired
	Shredded               // its value counts as never written
	Hidden                 // a shred that the present bucket has not had may hide its value
)

// A Listing selects the keys of one bucket. Both listings have the same order.
type Listing struct {
	View    *engine.View
	Keys    *engine.Range
	OnePass bool // the bucket is read only once, so the listing reads the values too
}

// A State is the newest version of a key, or nil. Its Value is nil unless that has been read already.
type State struct {
	Version *engine.Version
	Value   []byte
}

// A Pair has the states of a key in the old and the present bucket.
type Pair struct {
	Key         string
	Before, Now State
	Shredded    bool // the old value was shredded, and Before has no version
}

// Pairs yields the known keys that have a value in either listing, until ctx is done. The states are
// valid until the next pair.
func (c *Comparison) Pairs(ctx context.Context) iter.Seq[Pair] {
	return func(yield func(Pair) bool) {
		for p := range c.merge {
			if ctx.Err() != nil {
				return
			}
			if !c.isKnown(p.Key) {
				continue
			}
			if v := p.Before.Version; v == nil {
				p.Before.Version = c.Before.View.Newest(p.Key) // a marker
			} else if c.Shredded.Covers(p.Key, v.Revision, v.Created) {
				c.OnShredded(p.Key)
				p.Before = State{}
				p.Shredded = true
			}
			if p.Now.Version == nil {
				if p.Shredded {
					continue
				}
				p.Now.Version = c.Now.View.Newest(p.Key) // a marker
			}
			if !yield(p) {
				return
			}
		}
	}
}

func (c *Comparison) isKnown(key string) bool {
	return slices.ContainsFunc(c.Known, func(p subject.Pattern) bool { return p.Match(key) })
}

// merge yields the keys of both listings in their order. A state is zero if its listing lacks the key.
func (c *Comparison) merge(yield func(Pair) bool) {
	nextBefore, stopBefore := iter.Pull(c.Before.values)
	defer stopBefore()
	nextNow, stopNow := iter.Pull(c.Now.values)
	defer stopNow()
	before, hasBefore := nextBefore()
	now, hasNow := nextNow()
	for more := true; more && (hasBefore || hasNow); {
		switch {
		case hasBefore && hasNow && before.Version.Key == now.Version.Key:
			more = yield(Pair{Key: before.Version.Key, Before: before, Now: now})
			before, hasBefore = nextBefore()
			now, hasNow = nextNow()
		case !hasNow || hasBefore && (before.Version.Key < now.Version.Key) != c.Now.Keys.Reverse:
			more = yield(Pair{Key: before.Version.Key, Before: before})
			before, hasBefore = nextBefore()
		default:
			more = yield(Pair{Key: now.Version.Key, Now: now})
			now, hasNow = nextNow()
		}
	}
}

// values yields the states of the keys that have a value.
func (l Listing) values(yield func(State) bool) {
	if l.OnePass {
		l.View.ListWithValues(l.Keys)(func(v *engine.Version, value []byte) bool { return yield(State{v, value}) })
		return
	}
	l.View.Borrow(l.Keys, true, nil)(func(v *engine.Version) bool { return yield(State{Version: v}) })
}

// IsRenewed reports whether the present value of a key counts as the successor of an expired one,
// given that the key has no value in the old bucket. In doubt, a value that expires does.
func (c *Comparison) IsRenewed(key string, expires bool) bool {
	absence := c.Absences.Of(key)
	return absence == database.Expired || absence == database.MaybeExpired && expires
}
