package gap

import (
	"context"
	"slices"
	"sync/atomic"
)

// A Save makes Gaps durable.
type Save func(context.Context, *Gaps) error

// A Tracker holds the Gaps of one bucket. Recorded, Set and ForSaving can be called at any time.
// The caller serializes the other methods, but those that only read can run during a Save.
type Tracker struct {
	// Overwrites is maintained by the caller.
	Overwrites Overwrites

	recorded atomic.Pointer[Gaps] // nil if nothing is recorded
	removed  bool                 // a key may have been removed without a Loss

	losses      []Loss
	savedLosses atomic.Pointer[Losses] // what is stored with the Gaps, or nil
	unsaved     bool                   // the losses must be saved before the next append
	lossSaves   int                    // during this opening

	provisional bool          // the saved Gaps may be provisional
	covered     atomic.Uint32 // the Kinds of erasures that the saved Gaps cover
}

// Recorded returns the current Gaps, or nil if none were recorded.
func (t *Tracker) Recorded() *Gaps { return t.recorded.Load() }

// Set makes g current without saving it.
func (t *Tracker) Set(g *Gaps) {
	t.covered.Store(0) // the caller may save g
	t.recorded.Store(g)
}

// Record makes g durable, and then current.
func (t *Tracker) Record(ctx context.Context, g *Gaps, save Save) error {
	t.covered.Store(0) // the next erasure saves again, whichever Gaps are durable
	if err := save(ctx, g); err != nil {
		return err
	}
	t.recorded.Store(g)
	return nil
}

// Load takes over the recorded state for a log that has reached a revision by a time, and keeps so
// many versions.
func (t *Tracker) Load(newest uint64, at int64, kept int) {
	g := t.Recorded()
	if g == nil {
		t.Overwrites = Overwrites{Unknown: newest}
		return
	}
	t.Overwrites = g.Overwrites.forLog(newest)
	t.removed = g.Intact != newest || g.Kept != kept
	t.losses = g.Losses.upTo(newest, at)
	t.savedLosses.Store(g.Losses)
	t.unsaved = false
	t.lossSaves = 0
}

// ForSaving returns g, which can be nil, with the parts that the tracker keeps itself.
func (t *Tracker) ForSaving(g *Gaps) *Gaps {
	if g == nil {
		return nil
	}
	next := *g
	next.Losses = t.savedLosses.Load()
	next.Intact = 0
	next.Kept = 0
	return &next
}

// Final returns the Gaps to save after the last append, given the newest revision and the number of
// kept versions. It returns nil if none are recorded. Unless they are needed, they only make reads
// of the past more precise.
func (t *Tracker) Final(newest uint64, kept int) (g *Gaps, needed bool) {
	if t.Recorded() == nil {
		return nil, false
	}
	needed = t.savedLosses.Load().isOpen() || t.unsaved
	if needed {
		t.savedLosses.Store(&Losses{List: slices.Clone(t.losses)})
	}
	g = t.ForSaving(t.Recorded())
	g.Overwrites = new(t.Overwrites)
	g.Overwrites.UpTo = newest
	if !t.removed {
		g.Intact = newest
		g.Kept = kept
	}
	t.Set(g)
	return g, needed
}

// NoteRemoval records that a key was removed without a Loss.
func (t *Tracker) NoteRemoval() { t.removed = true }

// HasKeptKeys reports whether it is certain that no key that matches a pattern was ever removed.
func (t *Tracker) HasKeptKeys(pattern string) bool {
	if t.removed || t.Recorded() == nil {
		return false
	}
	return !slices.ContainsFunc(t.losses, func(l Loss) bool { return l.MayMatch(pattern) })
}

// AddLoss records the loss of a key at a time.
func (t *Tracker) AddLoss(key string, l Loss, now int64) {
	l.setKey(key)
	t.losses = addBounded(withoutEnded(t.losses, now), l)
	t.unsaved = t.unsaved || !t.savedLosses.Load().anticipates(&l)
}

// Losses returns a copy of the losses that have not ended by a time.
func (t *Tracker) Losses(now int64) []Loss { return withoutEnded(slices.Clone(t.losses), now) }

// SaveLosses saves the recorded Gaps if they lack a loss. It precedes each append, because no
// tombstone may be durable before the loss that it causes is. A failed save is retried.
func (t *Tracker) SaveLosses(save Save) {
	if !t.unsaved {
		return
	}
	old := t.savedLosses.Load()
	t.lossSaves++
	if t.lossSaves < maxLossSaves {
		t.savedLosses.Store(&Losses{List: slices.Clone(t.losses)})
	} else {
		t.savedLosses.Store(old.opened(t.losses))
	}
	if err := t.Record(context.Background(), t.Recorded(), save); err != nil {
		t.savedLosses.Store(old)
		return
	}
	t.unsaved = false
}
