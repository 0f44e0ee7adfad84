package archive

import (
	"maps"
	"slices"
)

// A server removes a block when its last message is superseded, purged, evicted or expired. So a
// stale index can list missing blocks even if nothing is lost.

// lostBlocks returns the blocks that a stale index lists and the directory lacks, unless the later
// records account for their messages. checkIndex handles a current index.
func (r *Reader) lostBlocks(s *survey) (numbers []int) {
	if s.index == nil || s.index.endsWith(s.lastBlock) {
		return nil
	}
	slices.Sort(s.tombstones)
	s.tombstones = slices.Compact(s.tombstones)
	hasFile := map[int]bool{}
	for _, f := range r.dir.files {
		hasFile[f.block] = true
	}
	evicts := r.config.Discard == "old" && r.config.MaxBytes > 0
	var removed int64 // messages that have gone without a successor, and not by a loss
	for _, block := range slices.Sorted(maps.Keys(s.index.blocks)) {
		span := s.index.blocks[block]
		switch {
		case hasFile[block], span.messages() == 0:
		case r.mayHaveExpired(span), evicts && block < r.dir.files[0].block:
			removed += int64(span.messages())
		default:
			numbers = append(numbers, block)
			removed += s.tombstonesIn(span)
		}
	}
	if len(numbers) == 0 || r.shortage(s) <= removed {
		return nil
	}
	return numbers
}

// tombstonesIn counts the live messages of a block that have a tombstone.
func (s *survey) tombstonesIn(block span) (n int64) {
	start, _ := slices.BinarySearch(s.tombstones, block.first)
	for _, sequence := range s.tombstones[start:] {
		if sequence > block.last {
			break
		}
		if !s.index.deleted.has(sequence) {
			n++
		}
	}
	return n
}

// shortage returns how many messages the histories lack, given the index and the later writes.
func (r *Reader) shortage(s *survey) (n int64) {
	later := subjectCounts{}
	for _, messages := range s.messages {
		for _, m := range messages {
			if m.sequence > s.index.last {
				later[m.subjectHash]++
			}
		}
	}
	found := s.countListed()
	for subject, listed := range parseIndex(r.config.Name, s.encodedIndex, true).counts {
		if s.rollups[subject] > s.index.last {
			continue
		}
		expected := listed + later[subject]
		if r.config.Depth > 0 {
			expected = min(expected, int64(r.config.Depth))
		}
		n += max(expected-found[subject]-later[subject], 0)
	}
	return n
}
