package consumer

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/natskv/internal/watch"
)

// A cursor reads the entries that a consumer has not delivered yet.
type cursor struct {
	watch   *watch.Watch
	ahead   []kv.Entry // read but not delivered; at most two
	scanned uint64     // the filter has been applied to all revisions up to here

	// scanDue makes the next read that finds nothing advance scanned. It is set by the events at
	// which nats-server searches for entries, so that a new filter starts at the same revision.
	scanDue bool

	// snapshot is the state of the bucket whose newest revision per key are the initial entries of
	// DeliverLastPerSubject. It is zero if the cursor reads every revision.
	snapshot bucketState

	// Counting the pending entries takes time in proportion to the matching keys, so the result is
	// cached, and decremented with each entry.
	pending   uint64
	counted   bucketState
	countedAt time.Time
	countCost time.Duration

	// burst is how many more deliveries may report pending without a check for concurrent writes.
	// It is reset whenever the next delivery depends on a client, which expects it to include
	// the client's earlier writes.
	burst int

	corruption string // the last error that was logged; it names the key and the revision
}

// maxBurst is how many consecutive deliveries share one Status call (BenchmarkConsumer).
const maxBurst = 64

// countPause is how many times the cost of a count must pass before a delivery counts again.
const countPause = 10

// A bucketState changes whenever a revision is written or removed.
type bucketState struct {
	newest    uint64
	revisions int
}

func stateOf(b *kv.Bucket) (bucketState, error) {
	status, err := b.Status(context.Background())
	return bucketState{status.Newest, status.Values}, err
}

func (cur *cursor) close() {
	if cur.watch != nil {
		cur.watch.End()
	}
	cur.ahead = nil
}

// putBack returns an entry that no client could take.
func (cur *cursor) putBack(e kv.Entry) {
	cur.ahead = slices.Insert(cur.ahead, 0, e)
	cur.pending++
	cur.scanned = max(cur.scanned, e.Revision-1)
}

// position returns the revision after which the consumer looks for new entries.
func (c *Consumer) position() uint64 { return max(c.Last, c.Skipped, c.cursor.scanned) }

// reached returns the revision that a heartbeat reports. As in nats-server, a consumer with nothing
// to deliver has reached the bucket's newest revision, even if that was removed or does not match
// its filter. Replicas rely on this to detect the end of a scan.
func (c *Consumer) reached() uint64 {
	state, err := stateOf(c.set.bucket) // first, so that hasEntry finds every write that it includes
	if err != nil {
		return c.position()
	}
	if found, err := c.hasEntry(); found || err != nil {
		return c.position()
	}
	return max(c.position(), state.newest)
}

// start positions a new consumer according to its deliver policy. It misses no later write.
func (c *Consumer) start(ctx context.Context, rewindOrphan bool) error {
	patterns, err := c.set.patternsOf(&c.config)
	if err != nil {
		return err
	}
	status, err := c.set.bucket.Status(ctx)
	if err != nil {
		return err
	}
	c.Last, err = c.revisionBeforeStart(ctx, patterns, &status, rewindOrphan)
	if err != nil {
		return err
	}
	if err := c.open(&c.config); err != nil {
		return err
	}
	if err := c.readAhead(); err != nil {
		return err
	}
	// As nats-server does, report a position right before the first entry only if it has to search.
	searches := c.config.DeliverPolicy == jetstream.DeliverLastPerSubjectPolicy && rule.KeepsHistory(int(status.Config.History))
	if searches && len(c.cursor.ahead) > 0 {
		c.Last = c.cursor.ahead[0].Revision - 1
	}
	c.Floor.Stream = c.Last
	return nil
}

func (c *Consumer) revisionBeforeStart(ctx context.Context, patterns []string, status *kv.Status, rewindOrphan bool) (uint64, error) {
	beforeOldest := max(status.Oldest, 1) - 1
	switch c.config.DeliverPolicy {
	case jetstream.DeliverNewPolicy:
		return status.Newest, nil
	case jetstream.DeliverByStartSequencePolicy:
		isOrphan := c.set.registry.claimOrphan(c.orphan(c.config.OptStartSeq))
		if isOrphan && rewindOrphan {
			return beforeOldest, nil
		}
		return max(c.config.OptStartSeq-1, beforeOldest), nil
	case jetstream.DeliverByStartTimePolicy:
		revision, err := message.RevisionAt(ctx, c.set.bucket, c.config.OptStartTime.Add(-time.Nanosecond))
		return max(revision, beforeOldest), err
	case jetstream.DeliverLastPolicy:
		before := status.Newest
		scanner := message.Scan(ctx, c.set.bucket, patterns, kv.MetaOnly())
		for e := range scanner.Entries {
			before = e.Revision - 1
		}
		return before, jserr.ForWatch(scanner.Err)
	default:
		return beforeOldest, nil
	}
}

// open continues at the current position with the filters of cfg. After an error the consumer
// keeps its previous filters.
func (c *Consumer) open(cfg *jetstream.ConsumerConfig) error {
	patterns, err := c.set.patternsOf(cfg)
	if err != nil {
		return err
	}
	next := cursor{scanned: c.position()}
	everyRevision := c.CaughtUp || cfg.DeliverPolicy != jetstream.DeliverLastPerSubjectPolicy
	if !everyRevision {
		next.snapshot, err = stateOf(c.set.bucket)
		if err != nil {
			return err
		}
	}
	next.watch = watch.New(context.Background(), patterns, natsgo.WatchOptions{
		Position:       c.position(),
		IncludeHistory: everyRevision,
		MetaOnly:       cfg.HeadersOnly,
		Skips:          !c.isWatcher(),
		Uncounted:      !c.isWatcher(),
	})
	if err := next.watch.Start(c.set.bucket); err != nil {
		return jserr.ForWatch(err)
	}
	if err := c.watchRemovals(patterns); err != nil {
		next.close()
		return err
	}
	c.cursor.close()
	c.cursor = next
	return nil
}

// patternsOf converts the filter subjects of cfg to key patterns.
func (s *Set) patternsOf(cfg *jetstream.ConsumerConfig) (patterns []string, err error) {
	for _, filter := range filtersOf(cfg) {
		pattern, err := streamcfg.PatternOf(s.bucket.Name(), filter)
		if err != nil {
			return nil, err
		}
		if pattern == "" {
			return nil, BadRequest(codeFilterNotSubset, "consumer filter subject is not a valid subset of the interest subjects")
		}
		patterns = append(patterns, pattern)
	}
	return patterns, nil
}

func filtersOf(cfg *jetstream.ConsumerConfig) []string {
	if cfg.FilterSubject != "" {
		return []string{cfg.FilterSubject}
	}
	return cfg.FilterSubjects
}

// takeEntry returns the next entry to deliver, with the number of entries after it as its Delta.
func (c *Consumer) takeEntry() (e kv.Entry, ok bool, err error) {
	cur := &c.cursor
	if err := cur.watch.Skip(!c.isWatcher()); err != nil {
		return kv.Entry{}, false, err
	}
	ok, err = c.hasEntry()
	if !ok && err == nil {
		ok, err = c.scanToEnd()
	}
	if !ok {
		return kv.Entry{}, false, err
	}
	e = cur.ahead[0]
	cur.ahead = slices.Delete(cur.ahead, 0, 1)
	cur.pending = max(cur.pending, 1) - 1
	e.Delta = c.pendingAfter(&e)
	return e, true, nil
}

// scanToEnd records that the filter has passed over the remaining revisions, so that a later filter
// does not return to them. It reports whether a concurrent write has added an entry instead.
func (c *Consumer) scanToEnd() (found bool, err error) {
	if !c.cursor.scanDue || len(c.cursor.watch.Patterns) == 0 || c.isWatcher() {
		return false, nil
	}
	c.cursor.scanDue = false
	state, err := stateOf(c.set.bucket)
	if err != nil {
		return false, err
	}
	found, err = c.hasEntry()
	if !found && err == nil {
		c.cursor.scanned = max(c.cursor.scanned, state.newest)
	}
	return found, err
}

// hasEntry reports whether there is an entry to deliver. That entry is then first in cursor.ahead.
func (c *Consumer) hasEntry() (bool, error) {
	cur := &c.cursor
	for {
		wasCaughtUp := cur.watch.CaughtUp
		if err := c.readAhead(); err != nil {
			return false, err
		}
		if len(cur.ahead) == 0 {
			if cur.watch.CaughtUp == wasCaughtUp {
				return false, nil
			}
			continue
		}
		if c.isWatcher() {
			return true, nil
		}
		e := &cur.ahead[0]
		if kept, expires := lookUp(c.set.bucket, e.Key, e.Revision); kept {
			e.Expires = expires
			return true, nil
		}
		cur.ahead = slices.Delete(cur.ahead, 0, 1)
	}
}

// readAhead reads the next entry into cursor.ahead, unless that holds one. For a watcher it finds
// nothing once after the initial entries: the last of them then has no pending entries, which tells
// the client that it has caught up.
func (c *Consumer) readAhead() error {
	cur := &c.cursor
	if len(cur.ahead) > 0 {
		return nil
	}
	var event kv.Event
	ok, err := cur.watch.Poll(&event)
	if ok && event.CaughtUp && !c.isWatcher() {
		ok, err = cur.watch.Poll(&event)
	}
	if ok && !event.CaughtUp {
		cur.ahead = append(cur.ahead, event.Entry)
	}
	if errors.Is(err, kv.ErrCorrupt) && err.Error() != cur.corruption {
		cur.corruption = err.Error()
		slog.Error("natskv: a consumer cannot deliver a corrupt revision, and may skip it once its key has changed",
			"consumer", c.Name, "error", err)
	}
	c.CaughtUp = c.CaughtUp || cur.watch.CaughtUp
	return err
}

// pendingAfter returns the number of pending entries that the delivery of e reports. It is 0
// exactly if no entry follows.
func (c *Consumer) pendingAfter(e *kv.Entry) uint64 {
	// A read error means that an entry follows. The next step reads it again.
	if c.isWatcher() {
		if err := c.readAhead(); err == nil && len(c.cursor.ahead) == 0 {
			return 0
		}
		return max(e.Delta, 1)
	}
	cur := &c.cursor
	if found, err := c.hasEntry(); err == nil && !found {
		cur.pending = 0 // the count includes corrupt revisions that were skipped
		return 0
	}
	if cur.burst > 0 && cur.pending > 0 {
		cur.burst--
		return cur.pending
	}
	cur.burst = maxBurst - 1
	return max(c.estimatePending(e.Revision), 1)
}

// numPending returns the exact number of entries that have not been delivered yet.
func (c *Consumer) numPending() uint64 {
	cur := &c.cursor
	switch {
	case !c.isWatcher():
		c.recount(c.position())
		return cur.pending
	case cur.watch.CaughtUp:
		return c.countRevisions(c.Last)
	default: // the client expects the size of the snapshot that it is going to receive
		return uint64(cur.watch.Engine.Remaining() + len(cur.ahead))
	}
}

// estimatePending returns the number of entries after a revision, the last one that was taken. The
// number can be stale under continuous writes, so that counting takes a bounded share of the time.
func (c *Consumer) estimatePending(after uint64) uint64 {
	if time.Since(c.cursor.countedAt) >= countPause*c.cursor.countCost {
		c.recount(after)
	}
	return c.cursor.pending
}

// recount updates cursor.pending if the bucket has changed.
func (c *Consumer) recount(after uint64) {
	cur := &c.cursor
	began := time.Now()
	state, err := stateOf(c.set.bucket)
	if err != nil || state == cur.counted {
		return
	}
	switch {
	case after >= cur.snapshot.newest || !rule.KeepsHistory(int(c.set.bucket.Config().History)):
		cur.pending = c.countRevisions(after)
	case state == cur.snapshot && len(cur.ahead) > 0:
		cur.pending = uint64(cur.watch.Engine.Remaining() + len(cur.ahead))
	default:
		cur.pending = c.countSnapshotAndUpdates(after)
	}
	cur.counted = state
	cur.countedAt = time.Now()
	cur.countCost = cur.countedAt.Sub(began)
}

// scanAfter scans the matching revisions after the given one, without their values.
func (c *Consumer) scanAfter(revision uint64) *message.Scanner {
	return message.Scan(context.Background(), c.set.bucket, c.cursor.watch.Patterns, kv.ResumeFromRevision(revision+1), kv.MetaOnly())
}

func (c *Consumer) countRevisions(after uint64) uint64 {
	scanner := c.scanAfter(after)
	if scanner.Err != nil { // the bucket is gone
		return 0
	}
	defer scanner.Watcher.Stop()
	return uint64(scanner.Watcher.Remaining())
}

// countSnapshotAndUpdates counts one entry per key up to the snapshot, and each revision after it.
func (c *Consumer) countSnapshotAndUpdates(after uint64) uint64 {
	keys := map[string]bool{}
	updates := 0
	for e := range c.scanAfter(after).Entries {
		if e.Revision <= c.cursor.snapshot.newest {
			keys[e.Key] = true
		} else {
			updates++
		}
	}
	return uint64(len(keys) + updates)
}
