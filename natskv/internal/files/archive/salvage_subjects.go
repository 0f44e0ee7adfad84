package archive

import "hash/maphash"

// No checksum covers the length of a subject. A corrupt one moves the boundary between the key and
// the value, which only the subjects in the index reveal.

// subjectCounts are numbers of messages, by the hash of their subject.
type subjectCounts map[uint64]int64

// countListed returns the messages in the blocks that the index lists as live.
func (s *survey) countListed() subjectCounts {
	found := subjectCounts{}
	for block, messages := range s.messages {
		for _, m := range messages {
			if s.index.isLive(block, m.sequence) {
				found[m.subjectHash]++
			}
		}
	}
	return found
}

// hasWrongSubject reports whether the index contradicts the subject of a message that it lists.
func (s *survey) hasWrongSubject(m *record) bool {
	if s.found == nil || !s.index.isLive(m.block, m.Sequence) {
		return false
	}
	listed := s.index.counts
	subject := maphash.String(subjectSeed, m.Subject)
	if s.found[subject] <= listed[subject] {
		return false
	}
	if listed[subject] == 0 {
		return true
	}
	// The key exists, as if key.10 has become key.1. Its wrong message is the one that another
	// length assigns to a subject that lacks a message.
	var prefix maphash.Hash
	prefix.SetSeed(subjectSeed)
	for _, c := range append([]byte(m.Subject), m.Data...) {
		_ = prefix.WriteByte(c) // a hash never fails
		if other := prefix.Sum64(); s.found[other] < listed[other] {
			return true
		}
	}
	return false
}
