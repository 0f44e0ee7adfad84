package main

import (
	"context"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// A replicated bucket that is full rejects even the writes that free space. So the first attempt of
// a load checks each batch of values before it writes them, and ends if the batch lacks room.
//
// The check reports only what is certain, because a load that fits must not pay for a rehearsal. It
// knows what a write frees only if the history is 1 or the key is new, and it knows no later batch. So
// the attempt can still fill the bucket: a dry run asks mayGetStuck whether it may.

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
	c := &roomCheck{ctx: l.app.ctx, space: l.space}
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

// lacksRoom reports whether a replicated bucket of a size is certain to reject a write of a batch
// that grows, or one that follows growth. Other rejections cost no room.
func (s *space) lacksRoom(batch sizedBatch, size int64) bool {
	before := size
	for _, w := range batch.writes {
		if w.replaced > 0 && s.depth > 1 { // the write trims an unknown revision, or none
			return false
		}
		growth := w.added - w.replaced
		isAccepted := size+w.added <= s.limit
		if !isAccepted && (growth > 0 || size > before) {
			return true
		}
		if isAccepted {
			size += growth
		}
	}
	return false
}

// mayGetStuck reports whether the first attempt can leave a replicated bucket without room for one of
// the writes that free space. It errs towards true.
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
		// The check can miss deletions, and expiry can let a batch pass it.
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
