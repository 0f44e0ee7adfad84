package engine

import "time"

// The turn of an Edit stalls if its function reads a pending key: the read waits for the group, and
// the leader waits for the function until its timeout. Three rules limit what that costs others.
//
//   - The next function of the key is likely to read too. But a function that is slow for once looks
//     the same if another goroutine reads. So a lock is allowed one stall in editsPerStall Edits: a
//     stall adds that much to its countdown, each Edit subtracts one, and above editsPerStall there
//     are no turns.
//   - The stalls of many keys add up, and a countdown ends when its key is unlocked. So after repeated
//     stalls the leader ends a round as soon as a read waits. It waits for its timeout again once such
//     a read turns out to be another goroutine's.
//   - A stall ends the round, so the keys whose last turn has stalled go last.

const (
	editsPerStall = 100
	// maxSuspects is the number of suspects at which all are forgotten.
	maxSuspects = 1024
	// waitPerTolerance is the ratio of the wait of a read to the tolerance of hasWaitedInRead.
	waitPerTolerance = 16
)

// stalls is what an engine knows about the last turns of its Edits. Engine.mu guards it.
type stalls struct {
	suspects map[string]bool // the keys whose last turn has stalled
	expected bool            // a stall has occurred while there was a suspect
}

// judge records whether the turn of an Edit has stalled.
func (r *editRound) judge(ed *Edit) {
	s := &r.engine.stalls
	readWasForeign := r.cutShort && !r.hasWaitedInRead(ed)
	if r.stalled && !readWasForeign {
		ed.lock.Countdown += editsPerStall
		s.addSuspect(ed.lock.Key())
		return
	}
	delete(s.suspects, ed.lock.Key())
	if readWasForeign {
		s.expected = false
	}
}

// hasWaitedInRead reports whether a function has taken as long as the previous one of its key, plus
// the wait of a read. It errs towards false, which costs only the timeout of the next stall.
func (r *editRound) hasWaitedInRead(ed *Edit) bool {
	waited := time.Duration(r.reads.longestWait.Load())
	return (ed.took - r.usual - waited).Abs() < waited/waitPerTolerance
}

func (s *stalls) addSuspect(key string) {
	s.expected = s.expected || len(s.suspects) > 0
	if s.suspects == nil || len(s.suspects) >= maxSuspects {
		s.suspects = map[string]bool{}
	}
	s.suspects[key] = true
}
