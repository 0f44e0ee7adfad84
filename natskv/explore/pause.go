package explore

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/revkv/kv"
)

// longPause is the pause from which a few clients that poll each second can reach maxSteps.
const longPause = 10 * time.Minute

// maxClusterPause limits the default pause while a database of OpenCluster is open. That checks its
// buckets every few seconds, so fake time costs real time.
const maxClusterPause = 10*time.Minute + time.Second

// pauses decides how long the callers of a run are paused, and records that.
type pauses struct {
	db      *kv.DB        // nil if Options.Pause is set
	minimum time.Duration // Options.Pause, or the default for Options.Bucket

	mu         sync.Mutex // guards the following fields
	longest    time.Duration
	sum        time.Duration
	hasCluster bool
	shortened  bool // a pause was limited to maxClusterPause
}

func (p *pauses) init(o Options, db *kv.DB) {
	p.minimum = cmp.Or(o.Pause, outlast(o.Bucket.TTL))
	if o.Pause == 0 {
		p.db = db
	}
}

// outlast returns a pause after which keys with a TTL have expired. Very long TTLs are limited, so
// that sums of pauses do not overflow.
func outlast(ttl time.Duration) time.Duration {
	const maxTTL = 10 * 365 * 24 * time.Hour
	return min(ttl, maxTTL) + time.Second
}

// next returns the length of a pause that starts now. A call to one bucket can depend on a key of
// another, so the pause outlasts the keys of all buckets.
func (p *pauses) next() time.Duration {
	pause := p.minimum
	if p.db != nil {
		buckets, _ := p.db.Buckets(context.Background()) // fails only after the run
		for _, b := range buckets {
			pause = max(pause, outlast(b.Config.TTL))
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.hasCluster && p.db != nil && pause > maxClusterPause {
		pause = maxClusterPause
		p.shortened = true
	}
	p.longest = max(p.longest, pause)
	p.sum += outage(pause)
	return pause
}

// noteCluster records that the program has called OpenCluster.
func (p *pauses) noteCluster() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.hasCluster = true
}

// wasShortened reports whether a pause has ended before the keys expired.
func (p *pauses) wasShortened() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shortened
}

// outage returns how long a connection stays lost: long enough for keys to expire and for other
// clients to notice. No fault takes longer.
func outage(pause time.Duration) time.Duration { return 2 * pause }

// used returns the longest pause so far, and at least the minimum.
func (p *pauses) used() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return max(p.longest, p.minimum)
}

// total returns an upper bound of the time that pauses have added to the run.
func (p *pauses) total() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.sum
}

// canExplainManyCalls reports whether a bucket of the program has caused a pause that is so long that
// other clients can reach maxSteps by polling.
func (p *pauses) canExplainManyCalls() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.longest > max(p.minimum, longPause)
}
