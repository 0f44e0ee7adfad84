package loading

import (
	"cmp"
	"context"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// A replicated bucket that is full rejects even the writes that free space. So the first attempt of
// a load checks each batch of values before it writes them, and ends if the batch lacks room.
//
// The check reports only a write that the server would reject in the order of the file, because a load
// that fits must not pay for a rehearsal. It knows no later batch. With a history above 1, it
// checks a batch only up to its first overwrite, which trims an unknown revision or none. So the
// attempt can still fill the bucket: a dry run asks mayGetStuck whether it may.

// checksRoom reports whether the load is in its first attempt on a replicated bucket.
func (l *loader) checksRoom() bool {
	return l.stage == firstAttempt && l.space != nil && l.space.isReplicated
}

// A roomCheck asks for the size of a bucket while the old entries of a batch are read.
type roomCheck struct {
	ctx    context.Context
	space  *space
	status background
}

// startRoomCheck begins the check of a batch. The caller must finish it.
func (l *loader) startRoomCheck() *roomCheck {
	c := &roomCheck{ctx: l.env.Ctx, space: l.space}
	c.status.start(func() error { return c.space.refresh(c.ctx) })
	return c
}

// finish returns kv.ErrBucketFull if a batch lacks room. Like a rejected write, it first erases
// expired delete markers. If the size of the bucket is unknown, it leaves the decision to the server.
func (c *roomCheck) finish(batch sizedBatch) error {
	isKnown := c.status.wait() == nil
	for isKnown && c.space.lacksRoom(batch, c.space.size) {
		if !backend.EraseExpired(c.ctx, c.space.bucket) {
			return &kv.BucketError{Op: "load", Bucket: c.space.bucket.Name(), Err: kv.ErrBucketFull}
		}
		isKnown = c.space.refresh(c.ctx) == nil
	}
	return nil
}

// lacksRoom reports whether a replicated bucket of a size would reject a write of a batch. It ignores
// a rejected write that is not known to grow, unless the batch has made the bucket larger by then. It
// looks no further than the first write whose growth is unknown.
func (s *space) lacksRoom(batch sizedBatch, size int64) bool {
	before := size
	for _, w := range batch.writes {
		growth := w.added - w.replaced
		isKnown := w.replaced == 0 || s.depth == 1
		isAccepted := size+w.added <= s.limit
		switch {
		case !isAccepted && (size > before || isKnown && growth > 0):
			return true
		case !isKnown:
			return false
		case isAccepted:
			size += growth
		}
	}
	return false
}

// handleIfRoom decides on all pending edits, and performs their writes if the bucket has room for
// them. Removals after the last edits run only if those have succeeded, the edited
// file was complete, and the original is unchanged. It sets the error of each edit, and returns the
// refusal of the batch, or the error that would hold back removals.
func (e *editLoader) handleIfRoom(errs []error) error {
	room := e.startRoomCheck()
	inParallel(len(errs), func(i int) { errs[i] = e.examine(&e.pending[i]) })
	err := room.finish(e.pendingSizes())
	split := e.lastEdits
	if split == 0 {
		e.performAll(e.pending, errs, err)
		return err
	}
	e.lastEdits = 0
	e.performAll(e.pending[:split], errs[:split], err)
	err = cmp.Or(err, cmp.Or(errs[:split]...))
	if err == nil {
		err = e.checkLastLine()
	}
	hasRemovals := split < len(e.pending)
	if err == nil && hasRemovals {
		err = e.checkAppendedEdits()
	}
	if err == nil && hasRemovals {
		err = e.originalInput.CheckUnchanged() // they were read from it before the edits were written
	}
	e.performAll(e.pending[split:], errs[split:], err)
	return err
}

// performAll performs the writes of examined edits, and sets their errors. With a refusal, they get
// that error instead.
func (e *editLoader) performAll(edits []edit, errs []error, refusal error) {
	inParallel(len(edits), func(i int) {
		ed := &edits[i]
		switch {
		case errs[i] != nil || ed.write == nil:
		case refusal != nil:
			errs[i] = refusal
		default:
			ed.write = e.writeFor(ed) // time has passed, and a TTL counts from the write
			errs[i] = e.perform(ed)
		}
	})
}

// mayGetStuck reports whether the first attempt can leave a replicated bucket without room for one of
// the writes that free space.
func (s *space) mayGetStuck(batches []sizedBatch) bool {
	var largest int64 // of the writes that free space
	for _, batch := range batches {
		for _, w := range batch.writes {
			if s.growth(w) < 0 {
				largest = max(largest, w.added)
			}
		}
	}
	return largest > 0 && s.peakOfFirstAttempt(batches)+largest > s.limit
}

// peakOfFirstAttempt returns an upper bound for the size of the bucket when that attempt ends.
func (s *space) peakOfFirstAttempt(batches []sizedBatch) int64 {
	size, peak := s.size, s.size
	for _, batch := range batches {
		// A plain load does not check its deletions, and expiry can let a batch pass the check.
		if !batch.writes[0].isMarker && !s.mayExpire && s.lacksRoom(batch, size) {
			break
		}
		highest := size // if the writes that free space come last
		for _, w := range batch.writes {
			highest += max(s.growth(w), 0)
			size += s.growth(w)
		}
		peak = max(peak, highest)
	}
	return peak
}
