package main

import (
	"context"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// This file predicts whether writes to distinct keys fit within the size limit of a bucket.

// A space is the size of a bucket, and the rules of its limit.
type space struct {
	bucket backend.Bucket
	limit  int64
	depth  int64 // of the history
	size   int64 // unknown before refresh or measure

	onNATS       bool // the limit is checked before trimming, and also for delete markers
	isReplicated bool // each write in flight counts in full, even if it frees space
	mayExpire    bool // expiry can free space during the load

	// trims has the size of the revision that the next write of a key trims, by the hash of the key.
	// It is nil before measure or estimate.
	trims map[uint64]int64
}

// A sizedWrite is a write, reduced to its effect on the size of a bucket.
type sizedWrite struct {
	key      uint64 // its hash
	added    int64
	replaced int64 // the newest revision of the key, without its headers
	isMarker bool
}

// A sizedBatch is a group of writes that are sent together.
type sizedBatch struct {
	writes   []sizedWrite
	isAtomic bool // the limit applies to their result; otherwise they have no order
}

func newSpace(b backend.Bucket) *space {
	cfg := b.Config()
	s := &space{
		bucket: b, limit: cfg.MaxBytes, depth: backend.DepthOf(b),
		onNATS: backend.IsOnNATS(b), isReplicated: backend.IsReplicated(b),
	}
	s.mayExpire = cfg.TTL > 0 || s.onNATS && cfg.DeleteMarkerTTL > 0 // a rejected write erases expired markers
	return s
}

// refresh asks the bucket for its size.
func (s *space) refresh(ctx context.Context) error {
	size, err := backend.UsedBytes(ctx, s.bucket)
	if err == nil {
		s.size = size
	}
	return err
}

// measure sets the size, and lists the revisions of the keys with a prefix to set s.trims.
func (s *space) measure(ctx context.Context, prefix string) error {
	// The status of a directory that is only read includes expired revisions, so their sum replaces it.
	_, isRemote := s.bucket.(*backend.Remote)
	pattern := ">"
	if isRemote {
		pattern = prefix[:strings.LastIndexByte(prefix, '.')+1] + ">"
	}
	type history struct{ length, oldest int64 }
	histories := map[uint64]history{}
	var sum int64
	for f, err := range backend.Footprints(ctx, s.bucket, pattern) {
		if err != nil {
			return err
		}
		sum += f.Size
		key := hashKey(f.Key)
		h := histories[key]
		if h.length == 0 {
			h.oldest = f.Size
		}
		h.length++
		histories[key] = h
	}
	s.trims = map[uint64]int64{}
	for key, h := range histories {
		if h.length >= s.depth {
			s.trims[key] = h.oldest
		}
	}
	if isRemote {
		return s.refresh(ctx)
	}
	s.size = sum
	return nil
}

// estimate sets s.trims as if each key had a full history of revisions like its newest one.
func (s *space) estimate(batches []sizedBatch) {
	s.trims = map[uint64]int64{}
	for _, batch := range batches {
		for _, w := range batch.writes {
			s.trims[w.key] = w.replaced
		}
	}
}

// sized reduces a write, given the newest revision of its key, which can be zero. It notes a TTL.
func (s *space) sized(w backend.Write, newest kv.Entry) sizedWrite {
	s.mayExpire = s.mayExpire || w.HasTTL
	added, _ := backend.SizeOf(s.bucket, w) // the write itself returns the error
	sized := sizedWrite{key: hashKey(w.Key), added: added, isMarker: w.Method == backend.Delete}
	if newest.Revision != 0 {
		sized.replaced = backend.BareSize(s.bucket, w.Key, newest.Size)
	}
	return sized
}

// trimmed returns the size of the revision that a write trims, or a lower bound without s.trims.
func (s *space) trimmed(w sizedWrite) int64 {
	switch {
	case s.trims != nil:
		return s.trims[w.key]
	case s.depth == 1:
		return w.replaced
	}
	return 0
}

func (s *space) growth(w sizedWrite) int64 { return w.added - s.trimmed(w) }

func (s *space) frees(w sizedWrite) bool { return s.growth(w) < 0 }

// needsRoom reports whether a full bucket without replicas rejects a write.
func (s *space) needsRoom(w sizedWrite) bool { return s.growth(w) > 0 && (s.onNATS || !w.isMarker) }

// accepts reports whether a bucket of a size accepts a batch in any order of its writes, and returns
// its size afterwards.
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
	case s.isReplicated && total > 0:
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

// acceptsInOrder reports whether the bucket accepts some batches in their order.
func (s *space) acceptsInOrder(batches []sizedBatch) bool {
	size, ok := s.size, true
	for _, batch := range batches {
		if size, ok = s.accepts(size, batch); !ok {
			return false
		}
	}
	return true
}

// take adds a batch to the size, unless the bucket may reject it, or it grows into a reserve.
func (s *space) take(batch sizedBatch, reserve int64) bool {
	after, ok := s.accepts(s.size, batch)
	if !ok || after > s.size && after+reserve > s.limit {
		return false
	}
	s.size = after
	return true
}

// split separates the writes that free space from the others.
func (s *space) split(batches []sizedBatch) (freeing, others []sizedBatch) {
	keeps := func(w sizedWrite) bool { return !s.frees(w) }
	for _, batch := range batches {
		freeing = append(freeing, sizedBatch{slices.DeleteFunc(slices.Clone(batch.writes), keeps), batch.isAtomic})
		others = append(others, sizedBatch{slices.DeleteFunc(slices.Clone(batch.writes), s.frees), batch.isAtomic})
	}
	return freeing, others
}

// needed returns a limit below which some writes fail, even if those that free space come first, and
// each batch has the best order.
func (s *space) needed(batches []sizedBatch) (limit int64) {
	freeing, others := s.split(batches)
	size := s.size
	for _, batch := range freeing {
		for _, w := range batch.writes {
			size += s.growth(w)
		}
	}
	for _, batch := range others {
		var spares []int64
		var markers int64 // which a full bucket accepts
		for _, w := range batch.writes {
			if !s.needsRoom(w) {
				markers += s.growth(w)
				continue
			}
			size += s.growth(w)
			spares = append(spares, s.trimmed(w))
		}
		if len(spares) > 0 {
			limit = size
		}
		if len(spares) > 0 && s.onNATS {
			limit += slices.Min(spares)
		}
		size += markers
	}
	return limit
}
