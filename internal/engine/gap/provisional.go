package gap

import (
	"context"
	"slices"

	"github.com/revkv/kv/store"
)

// Provisional Gaps claim that erasures have affected all keys at all revisions, and so cover all
// further ones. Only an opening after a crash and the readers in other processes see them.

// AllRevisions stands in provisional Gaps for the newest revision at the time of a crash.
const AllRevisions = store.MaxRevision

// Kinds is a set of the ways in which erasures change Gaps.
type Kinds uint32

const (
	CutHistories Kinds = 1 << iota // keys have lost their older versions
	GoneKeys                       // keys were removed with their markers
)

// RecordProvisionally is Record, but saves provisional Gaps, and those only if the saved ones do
// not cover g. Changed says how g differs from the current Gaps.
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

// Recover limits provisional Gaps that a crash has left to the revisions that exist at a time, so
// that later ones are not affected. It reports whether it has, and the caller then calls Settle.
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
