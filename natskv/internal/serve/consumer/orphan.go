package consumer

import (
	"strings"
	"time"
)

// An orphan records a consumer whose bucket was deleted. Its client notices the missing heartbeats
// and creates a consumer that resumes after the last revision. If the bucket has been recreated by
// then, its revisions start at 1 again, and the client would miss the first writes. A new consumer
// that matches an orphan therefore starts at the beginning, except in the fakes for tests.
type orphan struct {
	stream, filters string
	next            uint64 // the start revision that the client will request
}

// orphanLifetime exceeds the time that clients need to notice a missing consumer.
const orphanLifetime = 2 * time.Minute

func (c *Consumer) orphan(next uint64) orphan {
	return orphan{c.set.stream, strings.Join(filtersOf(&c.config), " "), next}
}

func (c *Consumer) leaveOrphan() {
	o := c.orphan(1)
	if c.Sent > 0 {
		o.next = c.Last + 1
	}
	r := c.set.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	r.orphans[o]++
	time.AfterFunc(orphanLifetime, func() { r.claimOrphan(o) })
}

// claimOrphan removes one orphan that equals o, and reports whether there was one.
func (r *Registry) claimOrphan(o orphan) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := r.orphans[o]
	if n > 1 {
		r.orphans[o] = n - 1
	} else {
		delete(r.orphans, o)
	}
	return n > 0
}
