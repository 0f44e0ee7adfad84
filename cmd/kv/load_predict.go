package main

import (
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file has the dry run of a load with --delete into a bucket with a size limit. It must cost little
// more than one without a limit (BenchmarkDryRun). So it is exact only if it can afford the sizes of all
// revisions, and otherwise works with bounds.

// predict is a dry run that also says whether the load fits.
func (l *loader) predict(b backend.Bucket, apply applyFunc) error {
	s := newSpace(b)
	l.space = s
	l.stage = prediction
	if err := apply(b); err != nil || len(l.rehearsed) == 0 {
		return err
	}
	if backend.UnloadedRevisions(b) > uint64(l.affordable(toLoad)) {
		l.noteUnchecked(s, "it would have to read the whole bucket")
		return nil
	}
	fits, err := l.fitsInOrder(s)
	switch {
	case err != nil: // the differences are still right
		l.noteUnchecked(s, "of an error: "+err.Error())
	case !fits:
		l.reportShortage(s)
	}
	return l.app.ctx.Err()
}

// fitsInOrder reports whether the bucket is certain to accept the rehearsed writes in their order. It
// measures the space if the bounds do not prove that, and if it can afford to.
func (l *loader) fitsInOrder(s *space) (fits bool, err error) {
	if !s.isMeasured() {
		status, err := backend.RecentUsage(l.app.ctx, s.bucket)
		if err != nil {
			return false, err
		}
		s.setUsage(status)
	}
	switch {
	case s.acceptsInOrder(l.rehearsed):
		return true, nil
	case s.isMeasured() && s.isRemote: // revisions can have expired between the opening and the listing
		err = s.refresh(l.app.ctx)
	case !s.isMeasured() && l.mayList(s.revisions):
		err = s.measure(l.app.ctx, l.Prefix)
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
	case needed > s.limit && s.mayExpire:
		l.sizeNote = "the file does not fit, unless keys or markers expire: " + sizesText(needed, s.limit)
	case needed > s.limit:
		l.overflow = s.overflowError(needed)
	case l.mayStop(s, needed):
		l.sizeNote = "the load comes so close to the size limit of the bucket that it may stop"
	}
}

// A budget is a number of additional revisions that a dry run can read at little cost.
type budget struct {
	base   int
	perKey int // of the load
}

var (
	toLoad         = budget{base: 4000, perKey: 2} // from a directory
	toListInMemory = budget{base: 8000, perKey: 4}
	toListOnServer = budget{base: 500, perKey: 1}
)

func (l *loader) affordable(b budget) int {
	return b.base + b.perKey*(l.result.Unchanged+l.result.Differences)
}

// mayList reports whether a dry run may list some additional revisions.
func (l *loader) mayList(revisions int) bool {
	switch {
	case !l.space.isRemote:
		return revisions <= l.affordable(toListInMemory)
	case l.Revisions: // edits must work without the permission for a consumer
		return false
	}
	return revisions <= l.affordable(toListOnServer)
}

// missingKeysOfPrediction is missingKeys. Near the limit it lists all revisions instead of the newest
// ones, so that measuring the space needs no second listing.
func (l *loader) missingKeysOfPrediction(b backend.Bucket) iter.Seq2[string, error] {
	status, err := backend.RecentUsage(l.app.ctx, b)
	if err != nil {
		return l.missingKeys(b) // fitsInOrder reports the error
	}
	s := l.space
	s.setUsage(status)
	if !l.mayList(s.revisions-s.keys) || !l.isNearLimit(s) {
		return l.missingKeys(b)
	}
	return l.measureAndYieldMissingKeys
}

// isNearLimit estimates whether the rehearsed values and the deletions after them may exceed the limit.
func (l *loader) isNearLimit(s *space) bool {
	const usualMarkerSize = 128           // with larger ones, fitsInOrder may have to list again
	others := s.keys - l.result.Unchanged // the keys that are not in the file
	for _, batch := range l.rehearsed {
		for _, w := range batch.writes {
			if w.replaced > 0 {
				others--
			}
		}
	}
	markers := sizedBatch{writes: []sizedWrite{{added: int64(max(others, 0)) * usualMarkerSize}}}
	return !s.acceptsInOrder(append(slices.Clip(l.rehearsed), markers))
}

func (l *loader) measureAndYieldMissingKeys(yield func(string, error) bool) {
	missing := map[string]bool{}
	listing := l.space.bucket.Footprints(l.app.ctx, "") // a filter could need another permission
	err := l.space.setHistories(listing, l.Prefix, func(f backend.Footprint) {
		if _, isInFile := l.last[hashKey(f.Key)]; f.IsValue && !isInFile {
			missing[f.Key] = true
		} else {
			delete(missing, f.Key)
		}
	})
	if err != nil {
		yield("", err)
		return
	}
	for _, key := range slices.Sorted(maps.Keys(missing)) {
		if !yield(key, nil) {
			return
		}
	}
}

// noteUnchecked is the prediction for a space whose size is unknown, and can be above its limit.
func (l *loader) noteUnchecked(s *space, reason string) {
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
