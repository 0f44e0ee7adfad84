package main

import (
	"errors"
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file loads into a bucket that has a size limit, and does not evict.
//
// A load with --delete writes in the order of the file until the bucket is full. Only then does it
// rehearse the rest as a dry run, or at once if the file alone exceeds the limit. It then frees space
// before it performs the other writes, or stops because the result cannot fit.

// A capacity is the state of a load with regard to the size limit.
type capacity struct {
	mayResume bool     // written is needed
	written   []uint64 // the hashes of the keys that were written or deleted

	space     *space // if not nil, a dry run adds its writes to rehearsed
	rehearsed []sizedBatch

	sizeNote string // in a dry run, that the file may not fit
	overflow error  // in a dry run, why the load would be rejected
}

// applyWithinLimit runs apply.
func (l *loader) applyWithinLimit(b backend.Bucket, apply applyFunc) error {
	limit := b.Config().MaxBytes
	switch {
	case limit <= 0:
		return apply(b)
	case !l.deleteOthers:
		if l.dryRun && l.exceeds(limit) {
			l.sizeNote = "the file does not fit: it is larger than the size limit of the bucket"
		}
		return apply(b)
	case l.dryRun:
		return l.predict(b, apply)
	case l.exceeds(limit):
		return l.makeRoom(b, apply)
	}
	const overhead = 512                          // at least that of a message, with its headers
	backend.PaceWrites(b, l.largestPair+overhead) // leaves room for a write that frees space
	l.mayResume = true
	if err := apply(b); !errors.Is(err, kv.ErrBucketFull) {
		return err
	}
	l.omitHandledKeys()
	return l.makeRoom(b, apply)
}

// exceeds reports whether the keys and values that the bucket must hold are larger than a size.
func (l *loader) exceeds(size int64) bool {
	return l.pairs == l.keys && !l.Revisions && !l.keep && l.bytes > size
}

// recordRehearsed follows a batch in a dry run.
func (l *loader) recordRehearsed(batch sizedBatch) {
	if len(batch.writes) > 0 {
		l.rehearsed = append(l.rehearsed, batch)
	}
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
	backend.PaceWrites(b, 0)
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

// freeSpaceFirst runs apply for the keys of each phase.
func (l *loader) freeSpaceFirst(s *space, apply applyFunc) error {
	if err := l.copyInputs(); err != nil {
		return err
	}
	phaseOf := map[uint64]phase{} // keys that were not rehearsed are growing
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			phaseOf[w.key] = s.phaseOf(w)
		}
	}
	for _, p := range phases {
		l.inThisPass = func(key uint64) bool { return phaseOf[key] == p }
		if err := apply(s.bucket); err != nil {
			return err
		}
	}
	return nil
}

// predict is a dry run with --delete that also says whether the load fits, unless the bucket cannot be
// measured. It lists the revisions only if the size alone leaves a doubt.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	l.space = s
	if err := apply(b); err != nil {
		return err
	}
	if len(l.rehearsed) == 0 || s.refresh(l.app.ctx) != nil || s.acceptsInOrder(l.rehearsed) {
		return nil
	}
	if s.measure(l.app.ctx, l.Prefix) != nil || s.acceptsInOrder(l.rehearsed) {
		return nil
	}
	switch needed := s.needed(l.rehearsed); {
	case needed > s.limit && s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = overflowError(b, needed)
	case !s.acceptsInOrder(s.inPhases(l.rehearsed)):
		l.sizeNote = "the load comes so close to the size limit of the bucket that it may stop"
	}
	return nil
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
