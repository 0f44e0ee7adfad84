package loading

import (
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file has the dry run of a load with --delete into a bucket with a size limit. It must cost little
// more than one without a limit (BenchmarkDryRun). So it is exact only if it can afford the sizes of all
// revisions, and otherwise works with bounds: see load_measure.go.

// predict is a dry run that also says whether the load fits.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	l.space = s
	l.stage = prediction
	if err := apply(b); err != nil || len(l.rehearsed) == 0 {
		return err
	}
	if backend.UnloadedRevisions(b) > uint64(l.affordable(toReadFromDisk)) {
		l.noteUnchecked(s, "it would have to read the whole bucket")
		return nil
	}
	fits, err := l.fitsInOrder(s)
	switch {
	case err != nil: // the differences are still right
		l.noteUnchecked(s, "reading the sizes failed: "+err.Error())
	case !fits:
		l.reportShortage(s)
	}
	return l.env.Ctx.Err()
}

// fitsInOrder reports whether the bucket is certain to accept the rehearsed writes in their order. It
// measures the space if the bounds do not prove that, and if it can afford to.
func (l *loader) fitsInOrder(s *space) (fits bool, err error) {
	if !s.isMeasured() {
		status, err := backend.CachedUsage(l.env.Ctx, s.bucket)
		if err != nil {
			return false, err
		}
		s.setUsage(status)
	}
	switch {
	case s.acceptsInOrder(l.rehearsed):
		return true, nil
	case s.isMeasured() && s.isRemote: // revisions can have expired between the opening and the listing
		err = s.refresh(l.env.Ctx)
	case !s.isMeasured() && l.mayMeasureSeparately(s):
		err = s.measure(l.env.Ctx, allKeys)
	}
	return s.acceptsInOrder(l.rehearsed), err
}

// reportShortage sets the error or the note of a load that may not fit in its order. It sets neither
// if the load fits once it has freed space.
func (l *loader) reportShortage(s *space) {
	isExact := s.isMeasured()
	switch needed := s.needed(l.rehearsed); {
	case !isExact && l.isOversized(s):
		reason := fmt.Sprintf("the file has %d bytes of keys and values, and the limit of the bucket is %d", l.bytes, s.limit)
		l.overflow = &kv.BucketError{Op: "load", Bucket: s.bucket.Name(), Reason: reason, Err: kv.ErrBucketFull}
	case needed > s.limit && !isExact:
		l.sizeNote = fmt.Sprintf("the file may not fit: the load needs up to %d bytes, and the limit of the bucket is %d", needed, s.limit)
	case needed > s.limit && (s.mayExpire || s.hasTTLs):
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = s.overflowError(needed)
	case l.mayStop(s, needed):
		l.sizeNote = "the load comes so close to the size limit of the bucket that it may stop"
	}
}

// noteUnchecked is the prediction for a space whose size is unknown, and can be above its limit.
func (l *loader) noteUnchecked(s *space, reason string) {
	var growth int64
	for w := range l.rehearsedWrites {
		if s.needsRoom(w) {
			growth += s.growth(w)
		}
	}
	if growth > 0 {
		l.sizeNote = fmt.Sprintf("the load needs up to %d more bytes; the dry run has not compared that with the size limit, "+
			"because %s", growth, reason)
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
	for w := range l.rehearsedWrites {
		largest = max(largest, w.added)
	}
	switch {
	case !s.acceptsInOrder(s.inPhases(l.rehearsed)):
		return true
	case s.onNATS && needed+largest+margin > s.limit:
		return true // if the largest write comes last, it needs room beside the revision that it replaces
	}
	return s.isReplicated && s.mayGetStuck(l.rehearsed)
}
