package gap

import (
	"context"
	"slices"

	"github.com/revkv/kv/store"
)

// This file lets a burst of erasures share one save.
//
// An erasure must save its gap before it drops versions, or after a crash a key could look new. A
// save takes an fsync, which would dominate a series of small erasures in a bucket whose appends
// make none. So during a burst the tracker saves provisional Gaps once. They claim that erasures
// have affected all keys at all revisions, and so cover all further erasures of the same kind. The
// exact Gaps stay in memory, where the reads of this process use them:
//
//	event                           Gone in memory   Gone as saved
//	remove the marker 3             3                AllRevisions
//	remove the marker 4             4                AllRevisions, without a save
//	the burst is over: Settle       4                4
//	or a crash at 9: Recover        9                9
//
// Only an opening after a crash and the readers in other processes see provisional Gaps. Their
// reads of the past can fail without need, but are never wrong. The engine decides in its burst.go
// when a burst begins and when it is over.

// AllRevisions stands in provisional Gaps for the newest revision at the time of a crash.
const AllRevisions = store.MaxRevision

// Kinds is a set of the ways in which erasures change Gaps.
type Kinds uint32

const (
	CutHistories Kinds = 1 << iota // keys have lost their older versions
	GoneKeys                       // keys were removed with their markers
)

// RecordProvisionally is Record during a burst. It makes g current, but saves provisional Gaps
// instead of g, and skips the save if the saved Gaps already cover the kinds in changed. These are
// the ways in which g differs from the current Gaps.
func (t *Tracker) RecordProvisionally(ctx context.Context, g *Gaps, changed Kinds, depth int, save Save) error {
	t.provisional = true
	if covered := Kinds(t.covered.Load()); covered|changed != covered {
		if err := save(ctx, g.withAll(covered|changed, depth)); err != nil {
			return err
		}
		t.covered.Store(uint32(covered | changed))
	}
	t.recorded.Store(g)
	return nil
}

// Settle saves the exact Gaps if the saved ones are provisional.
func (t *Tracker) Settle(save Save) error {
	if !t.provisional {
		return nil
	}
	if err := t.Record(context.Background(), t.Recorded(), save); err != nil {
		return err
	}
	t.provisional = false
	return nil
}

// Recover is called after a bucket was loaded, with its newest revision and a time by which that
// was written. If a crash has left provisional Gaps, it limits them to that revision, so that later
// revisions are not affected. It then returns true, and the caller calls Settle.
func (t *Tracker) Recover(newest uint64, at int64) bool {
	g := t.Recorded()
	if g == nil || g.Gone != AllRevisions && !slices.Contains(g.Depth, AllRevisions) {
		return false
	}
	t.Set(g.upTo(newest, at))
	t.provisional = true
	return true
}

// withAll returns g as if erasures of some kinds had affected all keys at all revisions.
func (g *Gaps) withAll(kinds Kinds, depth int) *Gaps {
	next := *g
	if kinds&GoneKeys != 0 {
		next.Gone = AllRevisions
	}
	if kinds&CutHistories == 0 {
		return &next
	}
	return next.WithDepth(0, max(depth, len(g.Depth)), AllRevisions)
}

// upTo returns a copy of g in which no gap extends beyond a revision, which was written no later
// than at.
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
