package main

import (
	"context"
	"errors"
	"math"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file predicts whether writes to distinct keys fit within the size limit of a bucket.

// A space tracks an upper bound of the size of a bucket.
type space struct {
	bucket backend.Bucket
	limit  int64
	depth  int64 // of the history
	size   int64

	onNATS       bool // the limit is checked before trimming, and also for delete markers
	isReplicated bool // and every write in flight counts in full
	mayExpire    bool // which frees space at times that are not predicted

	// trims has the size of the revision that the next write of a key trims, by the hash of the key.
	// It is nil before measure.
	trims map[uint64]int64
}

// A sizedWrite is a write, reduced to its effect on the size of a bucket.
type sizedWrite struct {
	key      uint64 // its hash
	added    int64
	trimmed  int64 // a lower bound
	isMarker bool
}

// A sizedBatch is a group of writes that are sent together.
type sizedBatch struct {
	writes   []sizedWrite
	isAtomic bool // the limit applies to their result; otherwise they have no order
}

func newSpace(ctx context.Context, b backend.Bucket) (*space, error) {
	cfg := b.Config()
	s := &space{
		bucket: b, limit: cfg.MaxBytes, depth: backend.DepthOf(b),
		onNATS: backend.IsOnNATS(b), isReplicated: backend.IsReplicated(b),
	}
	s.mayExpire = cfg.TTL > 0 || s.onNATS && cfg.DeleteMarkerTTL > 0 // a rejected write erases expired markers
	return s, s.refresh(ctx)
}

// refresh replaces the bound by the size that the bucket reports.
func (s *space) refresh(ctx context.Context) error {
	status, err := s.bucket.Status(ctx)
	if err == nil {
		s.size = status.Bytes
	}
	return err
}

// measure lists the revisions of the bucket, which makes all predictions exact.
func (s *space) measure(ctx context.Context) error {
	type history struct{ length, oldest int64 }
	histories := map[uint64]history{}
	var size int64
	for f, err := range backend.Footprints(ctx, s.bucket) {
		if err != nil {
			return err
		}
		size += f.Size
		key := hashKey(f.Key)
		h := histories[key]
		if h.length == 0 {
			h.oldest = f.Size
		}
		h.length++
		histories[key] = h
	}
	s.size = size
	s.trims = map[uint64]int64{}
	for key, h := range histories {
		if h.length >= s.depth {
			s.trims[key] = h.oldest
		}
	}
	return nil
}

// sized reduces a write, given the newest revision of its key, which can be zero. It notes a TTL.
func (s *space) sized(w backend.Write, newest kv.Entry) sizedWrite {
	s.mayExpire = s.mayExpire || w.HasTTL
	added, _ := backend.SizeOf(s.bucket, w) // the write itself returns the error
	sized := sizedWrite{key: hashKey(w.Key), added: added, isMarker: w.Method == backend.Delete}
	if newest.Revision != 0 && s.depth == 1 {
		sized.trimmed = backend.BareSize(s.bucket, w.Key, newest.Size)
	}
	return sized
}

func (s *space) trimmed(w sizedWrite) int64 {
	if s.trims == nil {
		return w.trimmed
	}
	return s.trims[w.key]
}

func (s *space) growth(w sizedWrite) int64 { return w.added - s.trimmed(w) }

// needsRoom reports whether a full bucket rejects a write.
func (s *space) needsRoom(w sizedWrite) bool { return s.growth(w) > 0 && (s.onNATS || !w.isMarker) }

// accepts reports whether a bucket of a size is certain to accept a batch, and returns its size
// afterwards.
func (s *space) accepts(size int64, batch sizedBatch) (after int64, ok bool) {
	after = size
	peak := size    // if the writes that free space come last
	var spare int64 // for a revision that is not trimmed yet
	var total, largest int64
	needsRoom := false
	for _, w := range batch.writes {
		after += s.growth(w)
		peak += max(s.growth(w), 0)
		total += w.added
		largest = max(largest, w.added)
		if s.needsRoom(w) {
			needsRoom = true
			spare = max(spare, s.trimmed(w))
		}
	}
	switch {
	case s.isReplicated:
		return after, min(size+total, peak+backend.WritesInFlight*largest) <= s.limit
	case !needsRoom:
		return after, true
	case s.onNATS:
		return after, peak+spare <= s.limit
	case batch.isAtomic:
		return after, after <= max(s.limit, size)
	}
	return after, peak <= s.limit
}

// acceptsInOrder reports whether the bucket is certain to accept some batches in their order.
func (s *space) acceptsInOrder(batches []sizedBatch) bool {
	size, ok := s.size, true
	for _, batch := range batches {
		if size, ok = s.accepts(size, batch); !ok {
			return false
		}
	}
	return true
}

var errNoRoom = errors.New("the bucket may be too full for the next writes")

// take accounts for a batch that is about to be written, or returns errNoRoom. It asks the bucket
// only as much as it must: nothing, its size, or the sizes of all revisions.
func (s *space) take(ctx context.Context, batch sizedBatch) error {
	if s.tryTake(batch) {
		return nil
	}
	if s.refresh(ctx) == nil && s.tryTake(batch) {
		return nil
	}
	if s.trims == nil && s.measure(ctx) == nil && s.tryTake(batch) {
		return nil
	}
	return errNoRoom
}

func (s *space) tryTake(batch sizedBatch) bool {
	after, ok := s.accepts(s.size, batch)
	if !ok {
		return false
	}
	// A replicated bucket that is full also rejects the delete markers that would make room.
	const roomForMarkers = backend.WritesInFlight * 256
	if s.isReplicated && after > s.size && after+roomForMarkers > s.limit {
		return false
	}
	s.size = after
	return true
}

// needed returns the lowest limit with which some writes can succeed, if those that free space come
// first.
func (s *space) needed(batches []sizedBatch) int64 {
	size := s.size
	spare := int64(math.MaxInt64)
	for _, batch := range batches {
		for _, w := range batch.writes {
			if s.growth(w) < 0 || s.needsRoom(w) {
				size += s.growth(w)
			}
			if s.needsRoom(w) {
				spare = min(spare, s.trimmed(w))
			}
		}
	}
	switch {
	case spare == math.MaxInt64: // no write needs room
		return 0
	case s.onNATS:
		return size + spare
	}
	return size
}

// freeing returns the hashes of the keys whose writes free space.
func (s *space) freeing(batches []sizedBatch) map[uint64]bool {
	keys := map[uint64]bool{}
	for _, batch := range batches {
		for _, w := range batch.writes {
			if s.growth(w) < 0 {
				keys[w.key] = true
			}
		}
	}
	return keys
}
