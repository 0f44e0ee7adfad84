package journal

import "time"

// The callers of a group are likely to write again as soon as they are woken. A leader that syncs at
// once leaves them to the next group, so each waits for two fsyncs, and throughput halves. A timer
// cannot delay the leader, because an idle runtime rounds it up to a millisecond.
//
// So the leader first blocks until these callers have resumed, which costs no processor time. The leader
// of each bucket's own queue does the same, or a writer that comes second to its bucket would miss the
// group. These writers still have to reach the journal, so its leader then yields while frames arrive
// (BenchmarkSharing).
const (
	// The leader stops if no frame has arrived for this share of an fsync, or in this many yields.
	quietShare    = 16
	maxIdleYields = 1000

	// A longer yield has cost a time slice of a busy goroutine.
	slowYield = 5 * time.Millisecond
)

// AwaitResumed waits until the callers of the last group have left Commit.
func (w *Writer) AwaitResumed() {
	if w == nil {
		return
	}
	if last := w.last.Load(); last != nil {
		last.resumed.Wait()
	}
}

// A gatherer delays the leader of a group until the frames that it expects have arrived.
type gatherer struct {
	took     time.Duration // the last commit
	expected int           // the appends that were in progress at its end
	yielder  yielder
}

func (a *gatherer) noteCommit(took time.Duration, appends int) {
	a.took, a.expected = took, appends
}

func (a *gatherer) gather(g *group) {
	size, arrivedAt := g.size.Load(), time.Now()
	for idle := 0; int(size) < a.expected && idle < maxIdleYields && a.yielder.yield(slowYield); idle++ {
		if latest := g.size.Load(); latest > size {
			size, arrivedAt, idle = latest, time.Now(), 0
		} else if time.Since(arrivedAt) > a.took/quietShare {
			return
		}
	}
}
