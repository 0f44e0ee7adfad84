package engine

// For the tests of the past, which import package follow.

const LookAhead = lookAhead

// HeldEnds returns the ends that take memory.
func (e *Engine) HeldEnds() map[uint64]uint64 { return e.ends.markers.All() }
