package main

import (
	"errors"
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file loads into a bucket that has a size limit, and does not evict.
//
// A load with --delete writes in the order of the file until the bucket is full, or has only a reserve
// left if it has replicas. Only then does it rehearse the rest as a dry run. It performs those writes
// in phases, beginning with the ones that free space, or stops because the result cannot fit.

// A capacity is the state of a load with regard to the size limit.
type capacity struct {
	mayResume bool     // the first attempt is running
	written   []uint64 // the hashes of the keys that it has written or deleted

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
	if backend.IsReplicated(b) {
		backend.PaceWrites(b, l.reserveIn(b))
	}
	l.mayResume = true
	if err := apply(b); !errors.Is(err, kv.ErrBucketFull) {
		return err
	}
	l.omitHandledKeys()
	return l.makeRoom(b, apply)
}

// reserveIn returns the room that a replicated bucket must keep for a write that frees space: for any
// pair of the file if it has backend.RoomFor that, and otherwise for a delete marker.
func (l *loader) reserveIn(b backend.Bucket) int64 {
	const overhead = 512 // of a message with its headers, or a whole marker
	reserve := l.largestPair + overhead
	if used, err := backend.UsedBytes(l.app.ctx, b); err != nil || used+backend.RoomFor(reserve) > b.Config().MaxBytes {
		return overhead
	}
	return reserve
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
	const noReserve = 0
	backend.PaceWrites(b, noReserve)
	s := newSpace(b)
	if err := l.rehearse(s, apply); err != nil {
		return err
	}
	if !l.needsPlan(s) {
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

// needsPlan reports whether the bucket may reject the rehearsed writes in their order. The space is
// then measured. If that fails, the load does without a plan.
func (l *loader) needsPlan(s *space) bool {
	ctx := l.app.ctx
	if len(l.rehearsed) == 0 || s.refresh(ctx) != nil {
		return false
	}
	if s.acceptsInOrder(l.rehearsed) { // by upper bounds, which need no listing
		return false
	}
	return s.measure(ctx, l.Prefix) == nil && !s.acceptsInOrder(l.rehearsed)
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
	phaseOf := map[uint64]phase{} // other keys are in the last phase
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			phaseOf[w.key] = s.phaseOf(w)
		}
	}
	for _, p := range s.phasesOf(l.rehearsed) {
		l.inThisPass = func(key uint64) bool { return phaseOf[key] == p }
		if err := apply(s.bucket); err != nil {
			return err
		}
	}
	return nil
}

// predict is a dry run with --delete that also says whether the load fits.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	l.space = s
	if err := apply(b); err != nil {
		return err
	}
	if !l.needsPlan(s) {
		return nil
	}
	switch needed := s.needed(l.rehearsed); {
	case needed > s.limit && s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = overflowError(b, needed)
	case !s.acceptsInOrder(s.inPhases(l.rehearsed)),
		s.onNATS && needed+l.largestPair > s.limit: // the first attempt can take the room of a large value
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
