package explore

import (
	"fmt"
	"sync/atomic"
	"time"
)

// This file limits the fake time of a run. A test that waits for a day looks like one that hangs. So
// without Options.Duration, the run without faults gets overtime, for as long as that is cheap, and
// its duration sets the limit of the others. They get none, because a fault that stalls a program for
// a day is a finding.

const (
	defaultDuration = time.Hour
	maxOvertime     = 366 * 24 * time.Hour

	// Overtime may take overtimeTicks of real time. Ticks, unlike a deadline, omit the time for which
	// a busy machine has stopped the process.
	realTick      = 100 * time.Millisecond
	overtimeTicks = 10

	// lookInterval is the fake time between two looks at the cost of a run.
	lookInterval = time.Hour

	doesNotEnd = "the test does not end"
)

// A timeLimit is the fake time that a run may take, without its injected pauses.
type timeLimit struct {
	duration  time.Duration
	mayExceed bool          // the run can get overtime; guarded by run.mu
	took      time.Duration // of a run that has ended, without its pauses

	exceededAt atomic.Int64 // when the overtime began, as a time.Duration; 0 without overtime
	spent      atomic.Int32 // ticks of real time since then
	hours      atomic.Int64 // of fake time that have passed
}

// supervise waits outside the bubble until done is closed. It reports false if an hour of fake time
// takes longer than a timeout.
func (l *timeLimit) supervise(done <-chan struct{}, timeout time.Duration) bool {
	ticker := time.NewTicker(realTick)
	defer ticker.Stop()
	var hours int64
	for advanced := time.Now(); time.Since(advanced) < timeout; {
		select {
		case <-done:
			return true
		case <-ticker.C:
		}
		if l.exceededAt.Load() != 0 {
			l.spent.Add(1)
		}
		if now := l.hours.Load(); now > hours {
			hours = now
			advanced = time.Now()
		}
	}
	return false
}

// await waits until done is closed, and reports false if the run fails or is cut short first.
func (r *run) await(done <-chan struct{}) bool {
	defer func() { r.limit.took = r.elapsed() }()
	for {
		elapsed := r.elapsed()
		if elapsed >= r.limit.duration && !r.extend() {
			return false
		}
		select {
		case <-done:
			return true
		case <-r.failed:
			return false
		case <-time.After(r.limit.nextLook(elapsed) - elapsed):
		}
		r.limit.hours.Store(int64(r.elapsed() / time.Hour))
	}
}

// nextLook returns when await continues. In the overtime the intervals grow, so that a blocked test
// takes few of them.
func (l *timeLimit) nextLook(elapsed time.Duration) time.Duration {
	const growthDivisor = 8
	if elapsed < l.duration {
		return min(max(elapsed, 0)+lookInterval, l.duration)
	}
	return elapsed + max(lookInterval, elapsed/growthDivisor)
}

// elapsed returns the fake time of the run, without its injected pauses. It can be negative during one.
func (r *run) elapsed() time.Duration { return time.Since(r.start) - r.pauses.total() }

// extend reports whether a run that has reached its limit may continue. Otherwise it ends the run.
func (r *run) extend() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	l := &r.limit
	l.exceededAt.CompareAndSwap(0, int64(time.Since(r.start)))
	if l.mayExceed && l.spent.Load() < overtimeTicks && r.elapsed() < l.duration+maxOvertime {
		return true
	}
	r.endless(doesNotEnd)
	return false
}

// noteConnection denies a run its overtime, because the heartbeats on a connection cost real time.
func (r *run) noteConnection() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.limit.mayExceed = false
}

// endless fails a run that does not finish, unless the program has reported an error. Other
// goroutines may then wait forever. The story omits a futile overtime. The caller holds mu.
func (r *run) endless(text string) {
	if len(r.gaveUp) > 0 || r.failure != "" {
		return
	}
	exceededAt := time.Duration(r.limit.exceededAt.Load())
	if exceededAt == 0 {
		r.failLocked(text)
		return
	}
	r.failLocked(doesNotEnd)
	r.endedAt = exceededAt
}

func (e *explorer) lacksLimit() bool { return e.options.Duration == 0 && e.duration == 0 }

// learnDuration sets the limit of later runs from the first run without faults.
func (e *explorer) learnDuration(r *run) {
	const margin = 2 // a fault can make the test wait once more
	e.duration = defaultDuration
	if r.failure != doesNotEnd {
		e.duration = max(defaultDuration, margin*r.limit.took)
	}
}

// durationHint returns a line that names the limit of a run that has not ended, or "".
func (r *run) durationHint() string {
	if r.hung || r.failure != doesNotEnd {
		return ""
	}
	return fmt.Sprintf("\nThe story ends after %v of fake time. If the test needs longer, set Options.Duration.", r.limit.duration.Round(time.Second))
}
