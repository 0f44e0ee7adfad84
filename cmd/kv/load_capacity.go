package main

import (
	"errors"
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file loads into a bucket that has a size limit, and does not evict.
//
// A load with --delete writes in the order of the file for as long as the next batch fits. Only if
// one does not, it rehearses the rest as a dry run. It then performs the writes that free space
// before the others, or stops because the result cannot fit.

// A capacity is the state of a load with regard to the size limit.
type capacity struct {
	space     *space       // if not nil, each batch is passed to admit
	admitted  []uint64     // the hashes of the keys that were written
	rehearsed []sizedBatch // the writes of a dry run

	sizeNote string // in a dry run, that the file may not fit
	overflow error  // in a dry run, why the load would be rejected
}

// applyWithinLimit runs apply.
func (l *loader) applyWithinLimit(b backend.Bucket, apply applyFunc) error {
	if b.Config().MaxBytes <= 0 || !l.deleteOthers && !l.dryRun {
		return apply(b)
	}
	s, err := newSpace(l.app.ctx, b)
	if err != nil { // the load does not depend on the check
		return apply(b)
	}
	l.space = s
	if l.dryRun {
		return l.predict(b, apply)
	}
	if l.exceeds(s.limit) {
		return l.makeRoom(b, apply)
	}
	if err := apply(b); !errors.Is(err, errNoRoom) {
		return err
	}
	l.omitHandledKeys()
	return l.makeRoom(b, apply)
}

// exceeds reports whether the keys and values that the bucket must hold are larger than a size.
func (l *loader) exceeds(size int64) bool {
	return l.pairs == l.keys && !l.Revisions && !l.keep && l.bytes > size
}

// admit precedes the writes of a batch. It returns errNoRoom if they may not fit.
func (l *loader) admit(batch sizedBatch) error {
	if len(batch.writes) == 0 {
		return nil
	}
	if l.dryRun {
		l.rehearsed = append(l.rehearsed, batch)
		return nil
	}
	if err := l.space.take(l.app.ctx, batch); err != nil {
		return err
	}
	for _, w := range batch.writes {
		l.admitted = append(l.admitted, w.key)
	}
	return nil
}

// omitHandledKeys limits further passes to the keys that were neither written nor in conflict.
func (l *loader) omitHandledKeys() {
	handled := map[uint64]bool{}
	for _, key := range l.admitted {
		handled[key] = true
	}
	for _, c := range l.result.Conflicts {
		handled[hashKey(c.Key)] = true
	}
	l.handled = handled
	l.result.Unchanged = 0 // those passes count them again
}

// predict is a dry run that also says whether the load fits.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	if err := apply(b); err != nil {
		return err
	}
	s := l.space
	if s.acceptsInOrder(l.rehearsed) {
		return nil
	}
	// Only --delete lists the bucket, which can be far larger than the file.
	isMeasured := l.deleteOthers && s.measure(l.app.ctx) == nil
	needed := s.needed(l.rehearsed)
	switch {
	case needed <= s.limit || s.acceptsInOrder(l.rehearsed):
	case !isMeasured:
		l.sizeNote = fmt.Sprintf("the file may not fit: the load needs up to %d bytes, and the limit of the bucket is %d", needed, s.limit)
	case s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	default:
		l.overflow = overflowError(b, needed)
	}
	return nil
}

// makeRoom performs the writes that remain, in an order in which they fit.
func (l *loader) makeRoom(b backend.Bucket, apply applyFunc) error {
	s := l.space
	err := l.rehearse(b, apply)
	l.space = nil
	if err != nil {
		return err
	}
	if s.measure(l.app.ctx) != nil || s.acceptsInOrder(l.rehearsed) {
		return apply(b)
	}
	switch needed := s.needed(l.rehearsed); {
	case needed <= s.limit:
		return l.freeSpaceFirst(b, apply, s.freeing(l.rehearsed))
	case s.mayExpire:
		return apply(b)
	default:
		return overflowError(b, needed)
	}
}

// rehearse runs apply as a dry run that only sets l.rehearsed.
func (l *loader) rehearse(b backend.Bucket, apply applyFunc) error {
	outcome := l.loadOutcome
	l.dryRun = true
	err := apply(b)
	l.dryRun = false
	l.loadOutcome = outcome
	return err
}

// freeSpaceFirst runs apply for the keys whose writes free space, and then for the others.
func (l *loader) freeSpaceFirst(b backend.Bucket, apply applyFunc, freeing map[uint64]bool) error {
	if err := l.copyInputs(); err != nil {
		return err
	}
	l.inThisPass = func(key uint64) bool { return freeing[key] }
	if err := apply(b); err != nil {
		return err
	}
	l.inThisPass = func(key uint64) bool { return !freeing[key] }
	return apply(b)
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
