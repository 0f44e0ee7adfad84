package engine

// A turn stalls if its function reads a pending key: the read waits for the group, and the leader
// waits for the function. The countdown in edit_round.go limits the stalls of one lock. But those of
// many keys add up, and a countdown ends when its key is unlocked. So repeated stalls are made cheap:
//
//   - The leader ends the round as soon as a read waits, and not at its timeout.
//   - Keys that have stalled take their turns last, so that the others have had theirs by then.
//
// Neither denies a key its turn. The first ends once it has cut a round short for a read by another
// goroutine, which a function shows by returning before the group is committed.

// maxSuspects is the number of suspects at which all are forgotten.
const maxSuspects = 1024

// stalls is what an engine knows about the last turns of its Edits. Engine.mu guards it.
type stalls struct {
	suspects map[string]bool // the keys whose last turn has stalled
	expected bool            // a read that waits is taken for a stall
}

// note records that the turn of a key has stalled.
func (s *stalls) note(key string) {
	s.expected = s.expected || len(s.suspects) > 0
	if s.suspects == nil || len(s.suspects) >= maxSuspects {
		s.suspects = map[string]bool{}
	}
	s.suspects[key] = true
}
