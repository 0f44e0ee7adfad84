package mvcc

import (
	"slices"

	"github.com/revkv/kv/internal/gap"
	"github.com/revkv/kv/internal/index"
	"github.com/revkv/kv/store"
)

// A server records no Gaps, and a missing revision does not say how it was removed: by trimming, by
// an erasure, or by a write with a TTL. So an engine that follows such a log relies only on what it
// has seen:
//
//   - A revision that it has never seen may have belonged to any key, also to one that is gone.
//   - A key had no value before Version.Since only if that is proved: see [Engine.Vouch].
//   - When it sees a key or a marker go, it records the loss as a writer would, but only in memory.

// A witness is what an engine has seen of a followed log without Gaps. Engine.mu guards it.
type witness struct {
	unseen   uint64 // the greatest revision that was gone before the engine could read it, or 0
	unseenAt int64  // a time by which that was written
	copiedAt int64  // see Engine.SetCopiedAt
	losses   gap.List
	vouched  []uint64 // in ascending order; the revisions of Vouch that are not applied yet
}

// miss notes that a revision, which was written by a time, will never be seen.
func (w *witness) miss(revision uint64, at int64) {
	if revision > w.unseen {
		w.unseen = revision
		w.unseenAt = at
	}
}

// isWitness reports whether the engine follows a log without Gaps. Engine.mu is held.
func (e *Engine) isWitness() bool { return e.readOnly != nil && e.gaps.Recorded() == nil }

// isWitnessNow is isWitness for a caller that holds no lock.
func (e *Engine) isWitnessNow() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.isWitness()
}

// Vouch states that these records of the next part, in ascending order, replace no version that the
// engine has not seen. Before the first revision that it misses, that goes without saying.
func (e *Engine) Vouch(revisions []uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.witness.vouched = append(e.witness.vouched[:0], revisions...)
}

// SetCopiedAt says when the followed log was created. Older revisions were copied into it from a
// bucket whose delete markers did not linger.
func (e *Engine) SetCopiedAt(t int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.witness.copiedAt = t
}

// witnessAdditions notes the revisions that a planned part skips, and which of its keys are new.
func (e *Engine) witnessAdditions(c *change) {
	w := &e.witness
	previous := e.index.Published()
	for i := range c.Added {
		v := c.Added[i].Version
		if v.Revision > previous+1 {
			w.miss(v.Revision-1, v.Created)
		}
		previous = v.Revision
		if w.proves(v) {
			v.Traits |= index.SinceIsProved
		}
	}
	if c.Newest > previous {
		w.miss(c.Newest, e.clock.now())
	}
	w.vouched = w.vouched[:0]
}

// proves reports whether it is certain that the key of v had no version right before v.Since.
func (w *witness) proves(v *Version) bool {
	if v.Since < v.Revision {
		return v.Older().Has(index.SinceIsProved)
	}
	_, vouched := slices.BinarySearch(w.vouched, v.Revision)
	return vouched || w.unseen == 0
}

// witnessRemovals records the losses that a planned part causes.
func (e *Engine) witnessRemovals(c *change) {
	if !c.Removes {
		return
	}
	dropped := make(map[*Version]bool, len(c.Dropped))
	for _, v := range c.Dropped {
		dropped[v] = true
	}
	heads := make(map[string]*Version, len(c.Added))
	for i := range c.Added {
		heads[c.Added[i].Key] = c.Added[i].Version
	}
	now := e.clock.now()
	var history []*Version
	for _, v := range c.Dropped {
		if !dropped[v] { // its key is done
			continue
		}
		newest := heads[v.Key]
		if newest == nil {
			newest = e.index.Newest(v.Key)
		}
		history = history[:0]
		for x := newest; x != nil; x = x.Older() {
			if x.IsKept() { // open views retain others
				history = append(history, x)
			}
		}
		slices.Reverse(history)
		e.witnessHistory(history, dropped, now)
		for _, x := range history {
			delete(dropped, x)
		}
	}
}

// witnessHistory records the losses of one key, given its versions, oldest first.
func (e *Engine) witnessHistory(history []*Version, dropped map[*Version]bool, now int64) {
	losses, newest := &e.witness.losses, history[len(history)-1]
	stays := func(v *Version) bool { return !dropped[v] }
	first := slices.IndexFunc(history, stays)
	if first < 0 {
		for _, l := range e.lossesByRemoval(newest, now) {
			losses.Add(newest.Key, l, now)
		}
		return
	}
	for i := first + 1; i < len(history)-1; i++ {
		v := history[i]
		if stays(v) {
			continue
		}
		isSkipped := v.Op == store.Put && v.Deadline != 0 // as by any read of the past
		if !isSkipped || losses.Deletions().Covers(v.Key, v.Revision-1) {
			losses.Add(v.Key, gap.Deletion(v.Revision, history[i+1].Revision), now)
		}
	}
}

// lossesByRemoval returns the values that a followed log loses when a key goes with its newest
// version. A key that ends with a permanent value was erased or evicted, or has outlived the TTL of
// the bucket, none of which is a loss of this kind.
func (e *Engine) lossesByRemoval(newest *Version, now int64) (losses []gap.Loss) {
	if newest.Op == store.Put && newest.Deadline == 0 {
		return nil
	}
	created := e.Created(newest)
	add := func(from, to uint64, until int64) {
		if from < to && until > now {
			losses = append(losses, gap.Loss{From: from, To: to, At: min(created, now), Until: until})
		}
	}
	atTheLatest := e.config.Load().expires(created, 0)
	if !newest.Has(index.SinceIsProved) {
		add(1, newest.Since, atTheLatest)
	}
	if newest.Has(index.OutlastsOlder) {
		add(newest.Since, newest.Revision, e.lifetime(newest))
	} else {
		add(newest.Since, newest.Revision, atTheLatest)
	}
	return losses
}
