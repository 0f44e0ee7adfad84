package group

// This file lets the callers of a quick queue spin instead of sleeping. BenchmarkYCSB defends the
// numbers, with the p99.9 of workloads A, D and F.

const (
	// aloneSpins takes about 15 µs, and outlasts a few commits. With a quarter of that, p99.9 is ten
	// times as long. Only a caller that finds the queue empty spins that long, and only if the last
	// leader has not had to sleep: behind commits that block, it would waste the time for each write.
	aloneSpins = 8000
	// maxSpinners is how many callers do so at a time. More of them are better served by a group.
	maxSpinners = 2
	// leaderSpins outlasts an ordinary commit.
	leaderSpins = 2000
)

// lockAlone tries for a moment to take the lock, and reports whether it has. It gives up if a request
// is queued, which therefore keeps its place.
func (q *Queue[T]) lockAlone() bool {
	if q.hasQueued.Load() {
		return false
	}
	if q.tryLock() {
		return true
	}
	if q.leaderSlept.Load() {
		return false
	}
	spinners := q.spinners.Add(1)
	defer q.spinners.Add(-1)
	if spinners > maxSpinners {
		return false
	}
	for i := 0; i < aloneSpins && !q.hasQueued.Load(); i++ {
		if q.tryLock() {
			return true
		}
	}
	return false
}

// commitAlone commits a request as a group of its own, after lockAlone.
func (q *Queue[T]) commitAlone(r *Request[T]) {
	q.mu.Lock()
	q.group = r
	q.mu.Unlock()
	defer q.finish(r) // also after a panic
	q.commit(r)
}

// spinAsLeader tries for a moment to take the lock, and reports whether it has.
func (q *Queue[T]) spinAsLeader() (locked bool) {
	for i := 0; i < leaderSpins && !locked; i++ {
		locked = q.tryLock()
	}
	q.leaderSlept.Store(!locked)
	return locked
}
