package metrics

import (
	"slices"
	"sync"
	"time"
)

// Pending tracks unfinished calls. The zero value has none. It is safe for concurrent use.
type Pending struct {
	mu    sync.Mutex
	began []int64 // in nanoseconds of Unix time, unordered
}

// Begin adds a call that has begun at a time. The caller passes the result to End.
func (p *Pending) Begin(at time.Time) (call int64) {
	call = at.UnixNano()
	p.mu.Lock()
	p.began = append(p.began, call)
	p.mu.Unlock()
	return call
}

// End removes a call.
func (p *Pending) End(call int64) {
	p.mu.Lock()
	last := len(p.began) - 1
	p.began[slices.Index(p.began, call)] = p.began[last]
	p.began = p.began[:last]
	p.mu.Unlock()
}

// Oldest returns the age of the oldest call, or 0 if there is none.
func (p *Pending) Oldest() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.began) == 0 {
		return 0
	}
	return Since(slices.Min(p.began))
}

// Since returns the time since a moment in nanoseconds of Unix time, or 0 if the clock was set back
// before it.
func Since(moment int64) time.Duration { return max(0, time.Duration(time.Now().UnixNano()-moment)) }
