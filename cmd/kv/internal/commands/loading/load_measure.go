package loading

import (
	"iter"
	"maps"
	"slices"

	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file decides when a dry run measures a space, which takes a listing of all revisions. It prefers
// to let that replace the listing of the keys to delete. Its estimates decide only between an exact
// answer and a note.

// allKeys is the prefix of these listings. Any key can expire, and a filter could need another permission.
const allKeys = ""

// A budget limits the revisions that a dry run reads only because of a size limit.
type budget struct {
	base   int
	perKey int // that it has compared with the bucket
}

var (
	toReadFromDisk    = budget{base: 4000, perKey: 2}
	toListInMemory    = budget{base: 8000, perKey: 4}
	toListOnServer    = budget{base: 500, perKey: 1}
	toConfirmOverflow = budget{base: 2000, perKey: 1} // on a server
)

func (l *loader) affordable(b budget) int {
	return b.base + b.perKey*(l.result.Unchanged+l.result.Differences)
}

// missingKeysAndSizes yields the same keys as missingKeys, and may measure the space on the way.
func (l *loader) missingKeysAndSizes(b backend.Bucket) iter.Seq2[string, error] {
	status, err := backend.CachedUsage(l.env.Ctx, b)
	if err != nil {
		return l.missingKeys(b) // fitsInOrder reports the error
	}
	l.space.setUsage(status)
	if !l.measuresWithMissingKeys(l.space) {
		return l.missingKeys(b)
	}
	return l.measureAndYieldMissingKeys
}

func (l *loader) measureAndYieldMissingKeys(yield func(string, error) bool) {
	missing := map[string]bool{}
	listing := l.space.bucket.Footprints(l.env.Ctx, allKeys)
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

// measuresWithMissingKeys reports whether the load may exceed the limit, and a listing of all
// revisions costs little more than one of the newest. The deletions are not rehearsed yet.
func (l *loader) measuresWithMissingKeys(s *space) bool {
	const (
		usualMarkerSize = 128
		maxHeldKeys     = 10_000 // in a directory, where missingKeys holds none in memory
	)
	deletions := l.maxDeletions(s)
	markers := sizedWrite{added: int64(deletions) * usualMarkerSize, isMarker: true}
	if s.acceptsInOrder(append(slices.Clip(l.rehearsed), sizedBatch{writes: []sizedWrite{markers}})) {
		return false
	}
	older := s.revisions - s.keys
	if s.isRemote {
		return older == 0 || older+l.costOfValues(s) <= l.affordable(toListOnServer)
	}
	return deletions <= maxHeldKeys && older <= l.affordable(toListInMemory)
}

// maxDeletions counts the keys that are not in the file, even if they are deleted or lack the prefix.
func (l *loader) maxDeletions(s *space) int {
	n := s.keys - l.result.Unchanged
	for w := range l.rehearsedWrites {
		if w.replaced > 0 {
			n--
		}
	}
	return max(n, 0)
}

// mayMeasureSeparately reports whether a dry run can afford a listing only for the sizes.
func (l *loader) mayMeasureSeparately(s *space) bool {
	switch {
	case !s.isRemote:
		return s.revisions <= l.affordable(toListInMemory)
	case l.Revisions: // edits must work without the permission for a consumer
		return false
	}
	return l.isLikelyToOverflow(s) && s.revisions+l.costOfValues(s) <= l.affordable(toConfirmOverflow)
}

// isLikelyToOverflow reports whether the result exceeds the limit even in a favourable case: as many
// histories as possible are full, and an overwrite of one frees the replaced or the average size,
// whichever is larger.
func (l *loader) isLikelyToOverflow(s *space) bool {
	average := s.size / int64(max(s.revisions, 1))
	fullHistories := int64(s.keys) // at most
	if s.depth > 1 {
		fullHistories = int64(s.revisions-s.keys) / (s.depth - 1)
	}
	size := s.size
	for w := range l.rehearsedWrites {
		size += w.added
		if w.replaced > 0 && fullHistories > 0 {
			size -= max(w.replaced, average)
			fullHistories--
		}
	}
	return size > s.limit
}

// costOfValues returns what the values add to a listing, as a number of revisions. A NATS server reads
// them although it does not send them.
func (l *loader) costOfValues(s *space) int {
	const (
		bytesPerRevision = 8 << 10 // reading them takes about as long as delivering a revision
		freePerFileByte  = 2       // the dry run spends far more on each byte of the file
		freePerRevision  = 256     // delivering a revision includes its subject and headers
	)
	free := freePerFileByte*l.bytes + freePerRevision*int64(s.revisions)
	return int(max(s.size-free, 0) / bytesPerRevision)
}
