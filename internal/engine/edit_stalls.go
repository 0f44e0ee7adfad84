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
//     stalls the leader expects more, and ends a round as soon as a read waits. It stops doing so if
//     such a read seems to be another goroutine's, and in any case after a while.
//   - A stall ends the round, so the keys whose last turn has stalled go last. They are forgotten if
//     a round runs out of time before their turns, or they could starve.

const (
	editsPerStall = 100
	// After a repeated stall that lasts until the timeout, the leader expects more stalls for
	// expectationBudgets times turnBudget.
	expectationBudgets = 100
	// maxSuspects is the number of suspects at which all are forgotten.
	maxSuspects = 1024
	// seemsToHaveRead tolerates an error of the read's wait divided by waitPerTolerance. That must
	// exceed the time to wake a goroutine, yet be so small that a merely slow function rarely matches.
	waitPerTolerance = 16
)

// stalls is what an engine knows about the last turns of its Edits. Engine.mu guards it.
type stalls struct {
	suspects      map[string]bool // the keys whose last turn has stalled
	expectedUntil time.Time       // until then, a waiting read ends a round
}

func (s *stalls) areExpected() bool { return time.Until(s.expectedUntil) > 0 }

// judge records whether the turn of an Edit has stalled.
func (r *editRound) judge(ed *Edit) {
	s := &r.engine.stalls
	seemsMistaken := r.cutShort && !r.seemsToHaveRead(ed)
	if seemsMistaken {
		s.expectedUntil = time.Time{}
	}
	if seemsMistaken || !r.stalled {
		delete(s.suspects, ed.lock.Key())
		return
	}
	ed.lock.Countdown += editsPerStall
	if isRepeated := len(s.suspects) > 0; isRepeated && !r.cutShort {
		s.expectedUntil = time.Now().Add(expectationBudgets * r.engine.turnBudget())
	}
	s.addSuspect(ed.lock.Key())
}

// seemsToHaveRead reports whether a function has taken as long as the previous one of its key, plus
// the wait of a read. A wrong false only makes the next stalls last until the timeout.
func (r *editRound) seemsToHaveRead(ed *Edit) bool {
	waited := time.Duration(r.reads.longestWait.Load())
	return (ed.took - r.previousTook - waited).Abs() < waited/waitPerTolerance
}

func (s *stalls) addSuspect(key string) {
	if s.suspects == nil || len(s.suspects) >= maxSuspects {
		s.suspects = map[string]bool{}
	}
	s.suspects[key] = true
}
