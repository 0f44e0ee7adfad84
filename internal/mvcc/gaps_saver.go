package mvcc

import (
	"context"
	"slices"

	"github.com/revkv/kv/store"
)

// allRevisions stands in provisional Gaps for the newest revision at the time of a crash.
const allRevisions = store.MaxRevision

// A gapsSaver saves the Gaps that erasures cause, provisionally during a burst: see burst.go. The
// lock of the write queue guards it.
type gapsSaver struct {
	engine *Engine

	provisional bool // the saved Gaps may be provisional

	// The saved Gaps cover all erasures of these kinds, as long as the tracker has these Gaps and
	// Losses. Configure and saveLosses each replace one of them, and save the exact state.
	open   gapKinds
	gaps   *Gaps
	losses *Losses
}

// gapKinds is a set of the ways in which erasures change Gaps.
type gapKinds uint8

const (
	cutHistories gapKinds = 1 << iota // keys have lost their older versions
	goneKeys                          // keys were removed with their markers
)

// record makes g current, after it has made Gaps durable that include g. Changed says how g differs
// from the current Gaps. Both locks are held.
func (s *gapsSaver) record(ctx context.Context, g *Gaps, changed gapKinds, provisional bool) error {
	e := s.engine
	if !provisional || e.gaps.save == nil {
		return e.gaps.record(ctx, g)
	}
	losses := e.gaps.losses.saved.Load()
	if s.gaps != e.gaps.Recorded() || s.losses != losses {
		s.open = 0
	}
	s.provisional = true
	if open := s.open | changed; open != s.open {
		wide := g.withAll(open, e.index.depth)
		if err := e.unlocked(func() error { return e.gaps.save(ctx, wide) }); err != nil {
			return err
		}
		s.open = open
	}
	s.gaps = g
	s.losses = losses
	e.gaps.recorded.Store(g)
	return nil
}

// settle saves the exact Gaps if the saved ones are provisional. Both locks are held.
func (s *gapsSaver) settle() error {
	if !s.provisional {
		return nil
	}
	s.open = 0 // the next erasure saves again, whichever Gaps are durable
	gaps := &s.engine.gaps
	if err := gaps.record(context.Background(), gaps.Recorded()); err != nil {
		return err
	}
	s.provisional = false
	return nil
}

// recover limits provisional Gaps that a crash has left to the revisions that exist, so that later
// ones are not affected. Both locks are held.
func (s *gapsSaver) recover() {
	e := s.engine
	g := e.gaps.Recorded()
	if g == nil || g.Gone != allRevisions && !slices.Contains(g.Depth, allRevisions) {
		return
	}
	e.gaps.recorded.Store(g.upTo(e.index.published.Load(), e.clock.openedAt.UnixNano()))
	s.provisional = true
	e.burst.unsettled.Store(true)
	e.settle()
}

// withAll returns g as if erasures of some kinds had affected all keys at all revisions.
func (g *Gaps) withAll(kinds gapKinds, depth int) *Gaps {
	next := *g
	if kinds&goneKeys != 0 {
		next.Gone = allRevisions
	}
	if kinds&cutHistories == 0 {
		return &next
	}
	return next.withDepth(0, max(depth, len(g.Depth)), allRevisions)
}

// upTo returns g for a bucket that has reached a revision by a time.
func (g *Gaps) upTo(revision uint64, at int64) *Gaps {
	next := *g
	if g.Gone > revision {
		next.Gone = revision
		next.GoneAt = at
	}
	next.Depth = slices.Clone(g.Depth)
	for n := range next.Depth {
		next.Depth[n] = min(next.Depth[n], revision)
	}
	return &next
}
