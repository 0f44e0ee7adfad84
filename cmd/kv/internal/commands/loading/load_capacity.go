package loading

import (
	"errors"
	"fmt"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file loads into a bucket that has a size limit, and does not evict.
//
// A load with --delete first attempts to write in the order of the file. That attempt ends when the
// bucket rejects a write, or earlier with replicas: see load_replicas.go. The load then rehearses the
// rest as a dry run. It performs those writes in phases, beginning with the ones that free space, or
// stops because the result cannot fit.

// A stage is a step of such a load.
type stage int

const (
	noStage    stage = iota // the load has no --delete or no size limit
	prediction              // the only stage of a dry run: see load_predict.go
	firstAttempt
	rehearsal
	afterRehearsal
)

// A capacity is the state of a load with regard to the size limit.
type capacity struct {
	stage stage

	// finished has the hashes of the keys that this stage has written, deleted or found unchanged.
	// Later stages skip them: see omitHandledKeys.
	finished []uint64

	// space is not nil while the sizes of writes matter: in a dry run, which adds them to rehearsed,
	// and in the first attempt on a replicated bucket.
	space     *space
	rehearsed []sizedBatch

	// rehearsedLosses has what the rehearsed writes destroy besides a value, by the hash of the key.
	// The report needs that, and the old entries are not read again.
	rehearsedLosses map[uint64]loss

	sizeNote string // in a dry run, that the file may not fit
	overflow error  // in a dry run, why the load would be rejected
}

// applyWithinLimit runs apply once, or as often as the size limit of the bucket requires.
func (l *loader) applyWithinLimit(b backend.Bucket, apply applyFunc) error {
	limit := b.Config().MaxBytes
	switch {
	case limit <= 0, backend.IsMirror(b):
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
	l.stage = firstAttempt
	if backend.IsReplicated(b) {
		l.space = newSpace(b)
	}
	if err := apply(b); !errors.Is(err, kv.ErrBucketFull) {
		return err
	}
	l.omitHandledKeys()
	return l.makeRoom(b, apply)
}

// exceeds reports whether the keys and values that the bucket must hold are larger than a size. It is
// false if the bucket need not hold all pairs: with repeated keys, edits or --keep.
func (l *loader) exceeds(size int64) bool {
	return l.pairs == l.keys && !l.Revisions && !l.keep && l.bytes > size
}

// recordRehearsed keeps the sizes of a batch that a dry run would write.
func (l *loader) recordRehearsed(batch sizedBatch) {
	if len(batch.writes) > 0 {
		batch.writes = slices.Clone(batch.writes) // without spare capacity
		l.rehearsed = append(l.rehearsed, batch)
	}
}

// rehearsedWrites yields the writes of all rehearsed batches.
func (l *loader) rehearsedWrites(yield func(sizedWrite) bool) {
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			if !yield(w) {
				return
			}
		}
	}
}

// writeRehearsed performs writes that the rehearsal has found to be changes. They do without
// Write.KeyExists, which only matters in a bucket without a size limit.
func (l *loader) writeRehearsed(b backend.Bucket, writes []backend.Write) error {
	losses := make([]loss, len(writes))
	for i, w := range writes {
		losses[i] = l.rehearsedLosses[hashKey(w.Key)]
	}
	return l.writeAll(b, writes, losses)
}

// recordFinished notes that a key was written, or needs no write.
func (l *loader) recordFinished(key string) {
	if l.stage == firstAttempt || l.stage == rehearsal {
		l.finished = append(l.finished, hashKey(key))
	}
}

// recordUnchanged counts a key of the file that needs no write.
func (l *loader) recordUnchanged(key string) {
	l.result.Unchanged++
	l.recordFinished(key)
}

// omitHandledKeys limits further passes to the keys that are neither finished nor in conflict.
func (l *loader) omitHandledKeys() {
	if l.handled == nil {
		l.handled = map[uint64]bool{}
	}
	for _, key := range l.finished {
		l.handled[key] = true
	}
	for _, c := range l.result.Conflicts {
		l.handled[hashKey(c.Key)] = true
	}
	l.finished = nil
}

// makeRoom performs the writes that remain, in an order in which they fit.
func (l *loader) makeRoom(b backend.Bucket, apply applyFunc) error {
	backend.PaceWrites(b)
	s := newSpace(b)
	if err := l.rehearse(s, apply); err != nil {
		return err
	}
	if !l.needsPhases(s) {
		return apply(b)
	}
	switch needed := s.needed(l.rehearsed); {
	case needed <= s.limit:
		return l.freeSpaceFirst(s, apply)
	case s.mayExpire:
		return apply(b)
	default:
		return s.overflowError(needed)
	}
}

// needsPhases reports whether the bucket may reject the rehearsed writes in their order. If so, it
// has measured the space. It returns false if it cannot, so that the load keeps that order.
func (l *loader) needsPhases(s *space) bool {
	if len(l.rehearsed) == 0 {
		return false
	}
	if err := s.refresh(l.env.Ctx); err != nil || s.acceptsInOrder(l.rehearsed) { // that saves the listing
		return false
	}
	err := s.measure(l.env.Ctx, l.Prefix)
	return err == nil && !s.acceptsInOrder(l.rehearsed)
}

// rehearse runs apply as a dry run that sets l.rehearsed, and finishes the unchanged keys.
func (l *loader) rehearse(s *space, apply applyFunc) error {
	outcome := l.loadOutcome
	l.space = s
	l.rehearsedLosses = map[uint64]loss{}
	l.dryRun = true
	l.stage = rehearsal
	err := apply(s.bucket)
	l.stage = afterRehearsal
	l.dryRun = false
	l.space = nil
	outcome.result.Unchanged = l.result.Unchanged
	l.loadOutcome = outcome
	l.omitHandledKeys()
	return err
}

// freeSpaceFirst runs apply for the keys of each phase.
func (l *loader) freeSpaceFirst(s *space, apply applyFunc) error {
	if err := l.copyInputs(); err != nil {
		return err
	}
	phaseOf := map[uint64]phase{} // other keys are in the last phase
	for w := range l.rehearsedWrites {
		phaseOf[w.key] = s.phaseOf(w)
	}
	for _, p := range s.phasesOf(l.rehearsed) {
		l.inThisPass = func(key uint64) bool { return phaseOf[key] == p }
		if err := apply(s.bucket); err != nil {
			return err
		}
	}
	return nil
}

func sizesText(needed, limit int64) string {
	return fmt.Sprintf("the load needs %d bytes, and the limit of the bucket is %d", needed, limit)
}

func (s *space) overflowError(needed int64) error {
	reason := sizesText(needed, s.limit)
	if s.bucket.Config().History > 1 {
		reason += "; replaced and deleted values stay in its history"
	}
	return &kv.BucketError{Op: "load", Bucket: s.bucket.Name(), Reason: reason, Err: kv.ErrBucketFull}
}
