package engine

import (
	"context"
	"iter"
	"slices"
)

// listings is what the listings of a transaction share.
type listings struct {
	overlay overlay // the keys with a value, as of the last listing
	loops   []int   // for each listing in progress, the number of own writes before it; ascending
}

// mayReach reports whether a listing in progress may still yield the own write with an index.
func (l *listings) mayReach(i int) bool {
	return l != nil && len(l.loops) > 0 && i < l.loops[len(l.loops)-1]
}

func (l *listings) endLoop(written int) {
	i, _ := slices.BinarySearch(l.loops, written)
	l.loops = slices.Delete(l.loops, i, i+1)
}

// PrepareList is View.Prepare. After an error, reads find nothing.
func (tx *Tx) PrepareList(ctx context.Context, r *Range) error {
	if tx.closed {
		return nil
	}
	err := tx.view.Prepare(ctx, r, false)
	tx.closed = err != nil
	return err
}

// List is View.List with the writes before the call. If the caller stops early, the keys after the
// last one do not count as read. The transaction keeps the strings of r.
func (tx *Tx) List(r *Range, values bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		if tx.closed {
			return
		}
		if tx.listings == nil {
			tx.listings = new(listings)
		}
		l := tx.listings
		l.loops = append(l.loops, tx.own.len())
		defer l.endLoop(tx.own.len())
		l.overlay.update(tx, tx.pending.len()+tx.own.len(), r)
		if r.IsDone() {
			return
		}
		writes := l.overlay // the body of the loop may write more
		if tx.lease != nil {
			tx.listReserved(*r, writes, values)(yield)
		} else {
			tx.listSnapshot(r, &writes, values)(yield)
		}
	}
}

// listSnapshot lists the snapshot with the writes of an overlay, and records the read.
func (tx *Tx) listSnapshot(r *Range, writes *overlay, values bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		list := tx.view.List(r, values)
		if writes.written > 0 {
			list = tx.listWithWrites(r, writes)
		}
		stoppedAt := ""
		defer func() {
			if !tx.closed {
				tx.noteRange(r.UpTo(stoppedAt))
			}
		}()
		for v := range list {
			if tx.closed {
				return
			}
			if v.Revision != 0 {
				tx.noteListed(v)
			}
			if !yield(v) {
				stoppedAt = v.Key
				return
			}
		}
	}
}

// listWithWrites is View.List for all three layers.
func (tx *Tx) listWithWrites(r *Range, writes *overlay) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		writes.update(tx, writes.written, r) // the view may have advanced
		writes.keys.Walk(tx.view.snapshot, r, func(key string, v *Version) bool {
			if tx.closed {
				return false
			}
			if own := tx.own.lastAmong(key, writes.written-tx.pending.len()); own != nil {
				return yield(own)
			}
			if pending := tx.pending.last(key); pending != nil {
				v = pending
			}
			if !isValue(v) || tx.view.expired(v) {
				return true
			}
			return yield(v)
		})
	}
}

// uncommitted returns one of the pending and own writes, which are numbered in that order.
func (tx *Tx) uncommitted(i int) *Version {
	if i < tx.pending.len() {
		return tx.pending.entries[i].Version
	}
	return tx.own.entries[i-tx.pending.len()].Version
}
