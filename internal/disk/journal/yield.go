package journal

import (
	"runtime"
	"sync/atomic"
	"time"
)

// After an expensive yield, a yielder pauses for a multiple of its time, up to maxPause.
const (
	pauseFactor = 20
	maxPause    = time.Second
)

// A yielder lets other goroutines run, but limits the share of the time that this takes. Beside busy
// goroutines, each yield costs a time slice.
type yielder struct {
	pauseEnd atomic.Pointer[time.Time] // nil before the first pause
}

// yield calls runtime.Gosched, unless the yielder is pausing. It reports whether it has yielded and
// that took no longer than tolerated. A longer yield begins a pause.
//
// The clock of a testing/synctest bubble stands still during a yield, however long that is. So a yield
// that takes no time begins a pause too, which ends when the clock advances.
func (y *yielder) yield(tolerated time.Duration) bool {
	began := time.Now()
	if end := y.pauseEnd.Load(); end != nil && began.Before(*end) {
		return false
	}
	runtime.Gosched()
	took := time.Since(began)
	if took > 0 && took <= tolerated {
		return true
	}
	pause := min(max(pauseFactor*took, time.Nanosecond), maxPause)
	y.pauseEnd.Store(new(began.Add(took + pause)))
	return false
}
