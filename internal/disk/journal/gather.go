package journal

import (
	"runtime"
	"time"
)

// The callers of a group are likely to write again as soon as they are woken. A leader that syncs at
// once leaves them to the next group, so each waits for two fsyncs, and throughput halves. A timer
// cannot delay the leader, because an idle runtime rounds it up to a millisecond.
//
// So the leader first blocks until these callers have resumed, which costs no processor time. The
// writers of one bucket also gather in its own queue, so the leader then yields while frames arrive
// (BenchmarkSharing).
const (
	// The leader stops if no frame has arrived for this share of an fsync, or in this many yields.
	quietShare    = 16
	maxIdleYields = 200

	// A yield of this length has cost a time slice of a busy goroutine. Leaders then do not yield for
	// a multiple of that time.
	slowYield   = 5 * time.Millisecond
	pauseFactor = 20
)

// A gatherer delays the leader of a group until the frames that it expects have arrived.
type gatherer struct {
	last     *group        // nil before the first commit
	took     time.Duration // the last commit
	expected int           // the appends that were in progress at its end
	yieldsAt time.Time     // the end of a pause
}

func (a *gatherer) noteCommit(g *group, took time.Duration, appends int) {
	a.last, a.took, a.expected = g, took, appends
}

func (a *gatherer) gather(g *group) {
	if a.last == nil {
		return
	}
	a.last.resumed.Wait()
	now := time.Now()
	if now.Before(a.yieldsAt) {
		return
	}
	size, arrivedAt := g.size.Load(), now
	for idle := 0; int(size) < a.expected && idle < maxIdleYields; idle++ {
		before := now
		runtime.Gosched()
		now = time.Now()
		if took := now.Sub(before); took > slowYield {
			a.yieldsAt = now.Add(pauseFactor * min(took, 10*slowYield))
			return
		}
		if latest := g.size.Load(); latest > size {
			size, arrivedAt, idle = latest, now, 0
		} else if now.Sub(arrivedAt) > a.took/quietShare {
			return
		}
	}
}
