package journal

import "time"

// The callers of a group are likely to write again as soon as they are woken. A leader that syncs at
// once leaves them to the next group, so each waits for two fsyncs, and throughput halves. A timer
// cannot delay the leader, because an idle runtime rounds it up to a millisecond.
//
// So the leader first blocks until these callers have resumed, which costs no processor time. They still
// have to reach the journal, so the leader then yields while frames arrive (BenchmarkSharing).
const (
	// The leader stops waiting if no frame has arrived for 1/quietShare of the time of the last
	// commit, or during maxIdleYields yields.
	quietShare    = 16
	maxIdleYields = 1000

	// A yield that takes longer than this has waited for the time slice of a busy goroutine.
	slowYield = 5 * time.Millisecond

	// After a shorter commit, AwaitResumed costs more than it saves (BenchmarkSharing).
	slowCommit = 500 * time.Microsecond
)

// AwaitResumed waits until the callers of the last group have returned from Commit, if the disk is
// slow. The leader of a bucket's own group commit calls it before it collects writes. Otherwise a
// writer that has just been woken could arrive too late, and wait for two fsyncs.
func (w *Writer) AwaitResumed() {
	if w == nil {
		return
	}
	if last := w.last.Load(); last != nil && last.took >= slowCommit {
		last.resumed.Wait()
	}
}

// gather delays the leader of a group until the frames that it expects have arrived. w.commitMu is held.
func (w *Writer) gather(g *group) {
	last := w.last.Load()
	if last == nil {
		return
	}
	last.resumed.Wait()
	size, arrivedAt := g.size.Load(), time.Now()
	for idle := 0; size < last.appends && idle < maxIdleYields && w.gathering.yield(slowYield); idle++ {
		if latest := g.size.Load(); latest > size {
			size, arrivedAt, idle = latest, time.Now(), 0
		} else if time.Since(arrivedAt) > last.took/quietShare {
			return
		}
	}
}
