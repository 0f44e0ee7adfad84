package lease

import (
	"math/bits"
	"time"
)

const (
	// savedTrips are the round trips that an Update of a marker saves over a Get and a Create.
	savedTrips = 3
	// minTrip is the least time that a round trip counts for. It allows for scheduling.
	minTrip = time.Millisecond
)

// A place estimates the position of a candidate in the line of those that wait for a key.
//
// If all waiters write after a release, a handover costs a request for each of them, and some never
// win. No queue is stored, because a crashed waiter would block it. Instead each holder publishes
// how many releases it has missed, that is, lost to others. About one candidate arrives per
// release. So if the holder has missed 15 and this candidate 12, about 3 others have waited longer.
// After the next release, this candidate pauses for 4 round trips, two for each binary digit of 3.
// The first in line does not pause, and its write ends the pauses of the others. If those ahead
// have left, the logarithm keeps the delay short. BenchmarkContention measures the result.
type place struct {
	releases int // that the candidate has watched
	ahead    int // the estimated number of candidates that have waited longer
}

// missed returns how many releases the candidate has missed if it wins after the last one.
func (p *place) missed() int { return max(p.releases-1, 0) }

// follow updates the estimate for a new holder that has missed the given number of releases.
func (p *place) follow(missed int) {
	if missed == 0 {
		p.ahead /= 2 // the holder has jumped the line, or the line has become shorter
		return
	}
	p.ahead = max(missed-p.releases, 0)
}

// pause returns how long the candidate leaves a released key to others. trip is the duration of a
// request, and open the result of isOpenRace.
func (p *place) pause(trip time.Duration, open bool) time.Duration {
	trips := 2 * bits.Len(uint(p.ahead))
	if open && p.ahead > 0 {
		trips += savedTrips // the first in line takes that much longer
	}
	pause := time.Duration(trips) * max(trip, minTrip)
	if p.missed() == 0 {
		return min(pause, savedTrips*trip) // it may be the only standby, which must lose no time
	}
	return pause
}

// isOpenRace selects one marker in 16, after which the first in line uses Get and Create.
// Candidates of earlier versions always use those, and would otherwise lose every race. All
// candidates agree on the hash, and unlike a remainder it also selects among revisions that rise in
// regular steps.
func isOpenRace(marker uint64) bool {
	const fibonacciHash = 0x9e3779b97f4a7c15
	return marker*fibonacciHash>>60 == 0
}
