package mvcc

import (
	"time"
	"weak"
)

// An erasure leaves no record in the log, so what it invalidates is saved first, with an fsync:
// positions (positions.go) and earlier states (gaps_saver.go). Frequent erasures share one save. It
// stores a provisional state, which claims that everything is invalid and so covers all further
// erasures. The exact state stays in memory, and is saved after a pause and by Close:
//
//	erasures    x              x x x x x x x
//	saved       exact          exact, provisional    ...one pause later: exact
//
// Only an opening after a crash, a backup and the readers in other processes see the provisional
// state.

// burstPause is the time without an erasure that ends a burst.
const burstPause = time.Minute

// A burst tracks changes that follow each other within burstPause. Both locks guard it.
type burst struct {
	last    time.Time // of the last change
	awaited bool      // a timer waits for the end
}

// note records a change, and reports whether it continues a burst.
func (b *burst) note() (continues bool) {
	continues = b.left() > 0
	b.last = time.Now()
	return continues
}

// left returns the time until the burst ends.
func (b *burst) left() time.Duration { return time.Until(b.last.Add(burstPause)) }

// A settler is a part of an engine that saves a provisional state during a burst.
type settler interface {
	currentBurst() *burst
	// settle saves the exact state if the saved one is provisional. The lock of the write queue is
	// held, and Engine.mu is not.
	settle()
}

// settleAfterBurst settles a part when its burst has ended, unless the engine is closed first. The
// timer reaches the part through a function, so that it does not keep an unused engine alive.
func (e *Engine) settleAfterBurst(partOf func(*Engine) settler) {
	b := partOf(e).currentBurst()
	if b.awaited {
		return
	}
	b.awaited = true
	engine := weak.Make(e)
	time.AfterFunc(b.left(), func() {
		if e := engine.Value(); e != nil {
			e.onBurstTimer(partOf)
		}
	})
}

func (e *Engine) onBurstTimer(partOf func(*Engine) settler) {
	e.lock()
	defer e.unlock()
	part := partOf(e)
	b := part.currentBurst()
	b.awaited = false
	switch {
	case e.writable() != nil:
	case b.left() > 0:
		e.settleAfterBurst(partOf)
	default:
		_ = e.unlocked(func() error {
			part.settle()
			return nil
		})
	}
}
