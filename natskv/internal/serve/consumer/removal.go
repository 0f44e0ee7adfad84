package consumer

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/advisory"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
)

// removals detects delivered entries that leave the bucket. Such an entry cannot be redelivered,
// so it must not count against MaxAckPending or stay in the saved state.
//
// A watcher reports the writes that trim or purge entries, and the ledger knows when they expire.
// Only an Erase of old revisions or a new bucket configuration removes entries without notice. A
// recheck of the whole ledger finds those.
type removals struct {
	watcher     *kv.Watcher // nil without acknowledgements; not read while the ledger is empty
	rechecked   bucketState // at the last recheck
	nextRecheck time.Time
}

const (
	recheckInterval   = time.Second // while MaxAckPending blocks a client
	maxChangesPerStep = 256         // so that continuous writes do not delay deliveries
	removedReason     = "Unacknowledged message was deleted"
)

func (r *removals) close() {
	if r.watcher != nil {
		r.watcher.Stop()
	}
}

// watchRemovals starts or replaces the watcher for the keys that match patterns.
func (c *Consumer) watchRemovals(patterns []string) error {
	if !c.needsAcks() {
		return nil
	}
	for key := range c.ledger.byKey {
		if !slices.ContainsFunc(patterns, func(pattern string) bool { return broker.Match(pattern, key) }) {
			patterns = nil // the key was delivered under an earlier filter, so watch all keys
			break
		}
	}
	w, err := c.set.bucket.WatchFiltered(context.Background(), patterns, kv.UpdatesOnly(), kv.MetaOnly(), kv.AnyKey())
	if err != nil {
		return jserr.ForWatch(err)
	}
	c.removals.close()
	c.removals = removals{watcher: w}
	c.recheckAll()
	return nil
}

// removalsReady returns a channel that signals work for dropRemoved, or nil.
func (c *Consumer) removalsReady() <-chan struct{} {
	if c.ledger.isEmpty() {
		return nil
	}
	return c.removals.watcher.Ready()
}

// dropRemoved forgets the deliveries that have expired or that recent writes have removed. It
// reports whether there are more writes to look at.
func (c *Consumer) dropRemoved() (more bool) {
	for range maxChangesPerStep {
		if c.ledger.isEmpty() {
			return false
		}
		event, ok, err := c.removals.watcher.Poll()
		if err != nil && !errors.Is(err, kv.ErrClosed) { // on a cluster, a new watcher would stop too
			// A new watcher skips the unreadable revision. It fails only if the bucket is gone,
			// which stops the consumer in its next step.
			return c.watchRemovals(c.cursor.watch.Patterns) == nil
		}
		if !ok {
			c.dropExpired()
			return false
		}
		c.keyChanged(&event.Entry)
	}
	c.dropExpired()
	return true
}

// keyChanged checks the deliveries of a key after a write. A write removes the oldest revisions.
func (c *Consumer) keyChanged(e *kv.Entry) {
	for _, d := range slices.Clone(c.ledger.byKey[e.Key]) {
		if c.recheck(d) {
			break
		}
	}
	for _, d := range c.ledger.byKey[e.Key] {
		if d.Revision < e.Revision { // older revisions expire with the newest one
			c.ledger.setExpiry(d, earlier(d.expires, e.Expires))
		}
	}
}

func (c *Consumer) dropExpired() {
	for {
		d, ok := c.ledger.expiring.Min()
		if !ok || !c.isDue(d.expires) {
			return
		}
		if c.recheck(d) && !d.expires.IsZero() && !d.expires.After(c.now) {
			c.ledger.setExpiry(d, c.now.Add(recheckInterval)) // the bucket's clock lags
		}
	}
}

func (c *Consumer) recheckAll() {
	for _, d := range c.ledger.all() {
		c.recheck(d)
	}
}

func (c *Consumer) recheckIfChanged() {
	state, err := stateOf(c.set.bucket)
	if err == nil && state != c.removals.rechecked {
		c.removals.rechecked = state
		c.recheckAll()
	}
}

func (c *Consumer) recheckPeriodically() {
	if c.isDue(c.removals.nextRecheck) {
		c.recheckIfChanged()
		c.removals.nextRecheck = c.now.Add(recheckInterval)
		c.setAlarm(c.removals.nextRecheck)
	}
}

// recheck reports whether the bucket still contains a delivered entry. If not, it forgets it.
func (c *Consumer) recheck(d *delivery) (kept bool) {
	kept, expires := lookUp(c.set.bucket, d.Key, d.Revision)
	if kept {
		c.ledger.setExpiry(d, expires)
	} else {
		c.forgetRemoved(d)
	}
	return kept
}

// forgetRemoved forgets a delivery whose entry has left the bucket. Even with AckAll, it
// does not acknowledge earlier entries, which no client may have processed.
func (c *Consumer) forgetRemoved(d *delivery) {
	if c.ledger.exceeded[d.Revision] != nil {
		c.ledger.remove(d)
	} else {
		c.settle(d)
		c.advise(advisory.Terminated, Receipt{Revision: d.Revision, Sequence: d.Sequence, Count: d.serverCount()}, removedReason)
	}
	c.Floor.Last = new(time.Now().UTC())
	c.markDirty()
	c.wakeUp()
}

// lookUp reports whether the bucket contains a revision of a key, and when that expires. After a
// read error it assumes so, and the delivery of the entry reports the error.
func lookUp(b *kv.Bucket, key string, revision uint64) (kept bool, expires time.Time) {
	if key == "" { // see Set.keyOf
		return false, time.Time{}
	}
	newest, err := message.Newest(context.Background(), b, key)
	if err != nil || newest.Revision == revision {
		return true, newest.Expires
	}
	if !rule.KeepsHistory(int(b.Config().History)) { // saves a scan (BenchmarkConsumer)
		return false, time.Time{}
	}
	e, err := message.EntryAt(context.Background(), b, key, revision, kv.MetaOnly())
	return !errors.Is(err, jserr.ErrNoMessage), earlier(e.Expires, newest.Expires)
}

// earlier returns the earlier of two deadlines. The zero time means no deadline.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
