package engine

import (
	"sync"
	"time"
)

// A turn stalls its group if the leader has to give up on it while a read waits, probably one of its
// function. The countdown in edit_round.go limits the stalls of one key, but the stalls of many
// keys add up, and a countdown ends with its lock. So stalls also pause the turns of the bucket.
//
// Keys whose turns have ended in time are exempt. Otherwise the functions of some keys would end the
// sharing of fsyncs for all.

const (
	// pausePerStall is the ratio of a pause to the leader's wait in a stall. One stall in that time is
	// free, and at most maxPauses accumulate.
	pausePerStall = 20
	maxPauses     = 10

	// A turn that ends in time earns its key one credit. A key with credit is exempt.
	stallCost = 20
	maxCredit = 3 * stallCost
	// maxCredited is the number of keys at which all credit is forgotten. Busy keys soon earn it again.
	maxCredited = 1024
)

// stalls decides which keys of a bucket get turns. Keys are given by their hashes.
type stalls struct {
	mu          sync.Mutex // no lock is taken under it
	credit      map[uint32]int
	pausedUntil time.Time
}

// allowsTurn reports whether a key can have a turn now.
func (s *stalls) allowsTurn(key uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.credit[key] > 0 || !time.Now().Before(s.pausedUntil)
}

// noteInTime records a turn that has not stalled.
func (s *stalls) noteInTime(key uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.credit == nil || len(s.credit) >= maxCredited {
		s.credit = map[uint32]int{}
	}
	s.credit[key] = min(s.credit[key]+1, maxCredit)
}

// noteStall records a turn for which the leader has waited in vain.
func (s *stalls) noteStall(key uint32, waited time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.credit[key] > stallCost {
		s.credit[key] -= stallCost
		return
	}
	delete(s.credit, key)
	now, pause := time.Now(), pausePerStall*waited
	remaining := max(s.pausedUntil.Sub(now), -pause)
	s.pausedUntil = now.Add(min(remaining+pause, maxPauses*pause))
}
