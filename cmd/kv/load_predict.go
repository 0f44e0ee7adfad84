package main

import (
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file has the dry run of a load with --delete into a bucket with a size limit. Its cost must
// depend on the file and the changes, and not on the size of the bucket. So it is exact only if it can
// afford the sizes of all revisions, and otherwise works with bounds.

// predict is a dry run that also says whether the load fits.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	l.space = s
	if err := apply(b); err != nil {
		return err
	}
	if backend.UnloadedRevisions(b) > uint64(l.readBudget()) {
		l.noteUnchecked(s)
		return nil
	}
	if !l.isNearLimit(s) {
		return nil
	}
	isExact := l.mayList(s)
	if isExact && !l.isRejected(s) {
		return nil
	}
	switch needed := s.needed(l.rehearsed); {
	case !isExact && l.isOversized(s):
		reason := fmt.Sprintf("the file has %d bytes of keys and values, and the limit of the bucket is %d", l.bytes, s.limit)
		l.overflow = &kv.BucketError{Op: "load", Bucket: b.Name(), Reason: reason, Err: kv.ErrBucketFull}
	case needed > s.limit && !isExact:
		l.sizeNote = fmt.Sprintf("the file may not fit: the load needs up to %d bytes, and the limit of the bucket is %d", needed, s.limit)
	case needed > s.limit && s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = s.overflowError(needed)
	case l.mayStop(s, needed):
		l.sizeNote = "the load comes so close to the size limit of the bucket that it may stop"
	}
	return nil
}

// readBudget returns how many revisions a dry run can read in a fraction of the time that it has taken.
func (l *loader) readBudget() int {
	const (
		negligible     = 2000
		localAdvantage = 2
	)
	budget := negligible + l.result.Unchanged + l.result.Differences
	if l.app.onServer() {
		return budget
	}
	return localAdvantage * budget
}

// mayList reports whether a dry run lists the revisions of a refreshed space.
func (l *loader) mayList(s *space) bool {
	if l.Revisions && l.app.onServer() { // edits must work without the permission for a consumer
		return false
	}
	return s.revisions <= l.readBudget()
}

// noteUnchecked is the prediction for a space whose size is unknown, and can be above its limit.
func (l *loader) noteUnchecked(s *space) {
	var growth int64
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			if s.needsRoom(w) {
				growth += s.growth(w)
			}
		}
	}
	if growth > 0 {
		l.sizeNote = fmt.Sprintf("the load needs up to %d more bytes; the dry run has not compared that with the size limit, "+
			"because it would have to read the whole bucket", growth)
	}
}

// isOversized reports whether the file alone proves that the load fails. It does not if keys can
// expire, or if the bucket is above its limit, where it still accepts writes that shrink it.
func (l *loader) isOversized(s *space) bool {
	return l.exceeds(s.limit) && !s.mayExpire && s.size <= s.limit
}

// mayStop reports whether a load whose result fits can find no room for a write.
func (l *loader) mayStop(s *space, needed int64) bool {
	const margin = 512 // for the headers that a write adds only when it is sent
	var largest int64
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			largest = max(largest, w.added)
		}
	}
	switch {
	case !s.acceptsInOrder(s.inPhases(l.rehearsed)):
		return true
	case s.onNATS && needed+largest+margin > s.limit:
		return true // if the largest write comes last, it needs room beside the revision that it replaces
	}
	return s.isReplicated && s.mayGetStuck(l.rehearsed)
}
