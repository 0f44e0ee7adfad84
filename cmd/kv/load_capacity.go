package main

import (
	"errors"
	"fmt"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file loads into a bucket that has a size limit, and does not evict.
//
// A load with --delete writes in the order of the file until the bucket is full. Only then it
// rehearses the rest as a dry run. It performs the writes that free space before the others, or stops
// because the result cannot fit.

// A capacity is the state of a load with regard to the size limit.
type capacity struct {
	mayResume bool     // written is needed
	written   []uint64 // the hashes of the keys that were written or deleted

	space     *space       // if not nil, admit needs the sizes of the writes
	rehearsed []sizedBatch // the writes of a dry run

	sizeNote string // in a dry run, that the file may not fit
	overflow error  // in a dry run, why the load would be rejected
}

// errNearlyFull interrupts the writes to a replicated bucket. Once that is full, it also rejects the
// writes that would free space.
var errNearlyFull = errors.New("the bucket is nearly full")

// applyWithinLimit runs apply.
func (l *loader) applyWithinLimit(b backend.Bucket, apply applyFunc) error {
	limit := b.Config().MaxBytes
	switch {
	case limit <= 0:
		return apply(b)
	case l.dryRun:
		return l.predict(b, apply)
	case !l.deleteOthers:
		return apply(b)
	case l.exceeds(limit):
		return l.makeRoom(b, apply)
	}
	if s := newSpace(b); s.isReplicated && s.refresh(l.app.ctx) == nil {
		l.space = s
	}
	l.mayResume = true
	if err := apply(b); !isAny(err, kv.ErrBucketFull, errNearlyFull) {
		return err
	}
	l.omitHandledKeys()
	return l.makeRoom(b, apply)
}

// exceeds reports whether the keys and values that the bucket must hold are larger than a size.
func (l *loader) exceeds(size int64) bool {
	return l.pairs == l.keys && !l.Revisions && !l.keep && l.bytes > size
}

// admit precedes the writes of a batch, and can return errNearlyFull.
func (l *loader) admit(batch sizedBatch) error {
	switch s := l.space; {
	case len(batch.writes) == 0:
	case l.dryRun:
		l.rehearsed = append(l.rehearsed, batch)
	case s.take(batch, l.largestInFlight()):
	case s.refresh(l.app.ctx) == nil && s.take(batch, l.largestInFlight()): // the size was an upper bound
	default:
		return errNearlyFull
	}
	return nil
}

// largestInFlight estimates the most bytes that the writes of the load have in flight.
func (l *loader) largestInFlight() int64 {
	const overhead = 256 // of a message, or a whole delete marker
	const n = backend.WritesInFlight
	return min(n*l.largestPair, maxBatchBytes+l.largestPair) + n*overhead
}

// recordWrite follows the successful write of a key.
func (l *loader) recordWrite(key string) {
	if l.mayResume {
		l.written = append(l.written, hashKey(key))
	}
}

// omitHandledKeys limits further passes to the keys that were neither written nor in conflict.
func (l *loader) omitHandledKeys() {
	l.handled = map[uint64]bool{}
	for _, key := range l.written {
		l.handled[key] = true
	}
	for _, c := range l.result.Conflicts {
		l.handled[hashKey(c.Key)] = true
	}
	l.mayResume = false
	l.result.Unchanged = 0 // those passes count them again
}

// makeRoom performs the writes that remain, in an order in which they fit.
func (l *loader) makeRoom(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	if err := l.rehearse(s, apply); err != nil {
		return err
	}
	if s.measure(l.app.ctx, l.Prefix) != nil || s.acceptsInOrder(l.rehearsed) {
		return apply(b)
	}
	switch needed := s.needed(l.rehearsed); {
	case needed <= s.limit:
		return l.freeSpaceFirst(s, apply)
	case s.mayExpire:
		return apply(b)
	default:
		return overflowError(b, needed)
	}
}

// rehearse runs apply as a dry run that only sets l.rehearsed.
func (l *loader) rehearse(s *space, apply applyFunc) error {
	outcome := l.loadOutcome
	l.space = s
	l.dryRun = true
	err := apply(s.bucket)
	l.dryRun = false
	l.space = nil
	l.loadOutcome = outcome
	return err
}

// freeSpaceFirst runs apply for the keys whose writes free space, and then for the others.
func (l *loader) freeSpaceFirst(s *space, apply applyFunc) error {
	if err := l.copyInputs(); err != nil {
		return err
	}
	freeing := map[uint64]bool{}
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			freeing[w.key] = s.frees(w)
		}
	}
	l.inThisPass = func(key uint64) bool { return freeing[key] }
	if err := apply(s.bucket); err != nil {
		return err
	}
	l.inThisPass = func(key uint64) bool { return !freeing[key] }
	return apply(s.bucket)
}

// predict is a dry run that also says whether the load fits, as far as it can find that out.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	if !l.deleteOthers && !l.isSizeCheap(s.limit) {
		return apply(b)
	}
	l.space = s
	if err := apply(b); err != nil {
		return err
	}
	if len(l.rehearsed) == 0 || s.refresh(l.app.ctx) != nil || s.acceptsInOrder(l.rehearsed) {
		return nil
	}
	if l.deleteOthers && s.measure(l.app.ctx, l.Prefix) == nil {
		l.judge(s)
		return nil
	}
	s.estimate(l.rehearsed)
	if needed := s.needed(l.rehearsed); needed > s.limit {
		l.sizeNote = "the file probably does not fit: " + sizesText(needed, s.limit)
	}
	return nil
}

// isSizeCheap reports whether asking for the size of a bucket takes little time beside the load. In a
// directory it loads all keys.
func (l *loader) isSizeCheap(limit int64) bool {
	const smallBucket, timesTheFile = 1 << 20, 10
	return l.app.onServer() || limit <= max(smallBucket, timesTheFile*l.bytes)
}

// judge records the outcome that a load with --delete would have in a measured space.
func (l *loader) judge(s *space) {
	if s.acceptsInOrder(l.rehearsed) {
		return
	}
	switch needed := s.needed(l.rehearsed); {
	case needed > s.limit && s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = overflowError(s.bucket, needed)
	case !s.acceptsInOrder(slices.Concat(s.split(l.rehearsed))):
		l.sizeNote = "the load comes so close to the size limit of the bucket that it may stop"
	}
}

func sizesText(needed, limit int64) string {
	return fmt.Sprintf("the load needs %d bytes, and the limit of the bucket is %d", needed, limit)
}

func overflowError(b backend.Bucket, needed int64) error {
	cfg := b.Config()
	reason := sizesText(needed, cfg.MaxBytes)
	if cfg.History > 1 {
		reason += "; replaced and deleted values stay in its history"
	}
	return &kv.BucketError{Op: "load", Bucket: b.Name(), Reason: reason, Err: kv.ErrBucketFull}
}
