package engine

import (
	"maps"
	"time"

	"github.com/revkv/kv/internal/keylock"
)

// The countdown in edit_round.go limits the stalls of one key. But the stalls of many keys add up,
// and a countdown ends with its lock. So stalls also pause the turns of all Edits in the bucket.
// That must not end the sharing of fsyncs for functions that do not read, so a pause depends on the
// credit of a key:
//
//	positive   its turns have ended in time     no pause
//	zero       nothing is known                 the pause
//	negative   it has caused a pause            one pause more, so that the others get to go first
//
// A key with a crowd of waiters ignores the pause. Its turns save far more fsyncs than a stall costs,
// and its lock lasts, so the countdown limits its stalls. If nothing is known, a smaller crowd is
// worth the risk of one stall.

const (
	// These are the numbers of waiters from which a key ignores the pause, by its credit.
	minCrowdIfNegative = 16
	minCrowdIfZero     = 7

	// pausePerStall is the ratio of a pause to the leader's wait in a stall. One stall in that time is
	// free, and at most maxPauses accumulate.
	pausePerStall = 20
	maxPauses     = 2

	// A turn that ends in time earns its key one credit.
	stallCost = 20
	maxCredit = 3 * stallCost
	// maxCredited is the number of keys at which all credit is forgotten.
	maxCredited = 1024
)

// stalls decides which keys of a bucket get turns, given their hashes. Engine.mu guards it.
type stalls struct {
	credit      map[uint32]int
	pause       time.Duration // after the last stall
	pausedUntil time.Time
}

// allowsTurn reports whether a key can have a turn now.
func (s *stalls) allowsTurn(key uint32, lock *keylock.Lock) bool {
	switch credit := s.credit[key]; {
	case credit > 0:
		return true
	case credit < 0:
		return time.Since(s.pausedUntil) >= s.pause || lock.Waiters() >= minCrowdIfNegative
	}
	return time.Since(s.pausedUntil) >= 0 || lock.Waiters() >= minCrowdIfZero
}

// noteInTime records a turn that has not stalled.
func (s *stalls) noteInTime(key uint32) {
	credit := max(s.credit[key], 0) + 1
	s.setCredit(key, min(credit, maxCredit))
}

// noteStall records a turn for which the leader has waited in vain.
func (s *stalls) noteStall(key uint32, waited time.Duration) {
	if s.credit[key] > stallCost {
		s.credit[key] -= stallCost
		return
	}
	now := time.Now()
	if s.credit[key] == 0 && now.After(s.pausedUntil) { // or ever new keys would go first forever
		maps.DeleteFunc(s.credit, func(_ uint32, credit int) bool { return credit < 0 })
	}
	s.pause = pausePerStall * waited
	left := max(s.pausedUntil.Sub(now), -s.pause) + s.pause
	s.pausedUntil = now.Add(min(left, maxPauses*s.pause))
	if isFree := left == 0; isFree && s.credit[key] >= 0 {
		delete(s.credit, key)
		return
	}
	s.setCredit(key, -1)
}

func (s *stalls) setCredit(key uint32, credit int) {
	if s.credit == nil || len(s.credit) >= maxCredited {
		s.credit = map[uint32]int{}
	}
	s.credit[key] = credit
}
