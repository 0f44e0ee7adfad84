package replica

import (
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
)

const (
	// Pending records are applied when they reach these sizes, even across holes. A hidden local
	// bucket has no readers, so its limit is only the size of a batch.
	hiddenBatchBytes = 4 << 20
	maxPendingBytes  = 256 << 20

	recordOverhead = 100 // bytes of memory per pending record, beyond its key and value
)

// An applier writes the messages of one session to the local bucket. The feed and the control loop
// share it.
type applier struct {
	replicator *Replicator
	local      *kv.Replica
	source     source
	layout     layout
	progress   chan struct{} // wakes the control loop after messages have arrived

	mu           sync.Mutex
	holes        holeTracker
	pending      []store.Replayed
	pendingBytes int
	vouched      []uint64               // the pending revisions that replace no unseen one: see vouch.go
	annotations  map[uint64]string      // of pending revisions: see past.go
	markersUpTo  uint64                 // the last pending message with onserver.ExpiredMarkers, or 0
	stream       jetstream.StreamConfig // as of the last commit
	ahead        time.Duration          // how far the server's clock is ahead, at most
	served       bool                   // the local bucket has readers
	streaming    bool                   // records are applied on arrival, not only by commit
	suspect      bool                   // the number of revisions may differ for a reason other than a removal
	unmatched    uint64                 // the last message that made the stream hold more than the local bucket can
	tally        *tally                 // nil unless a check is counting

	// Only the applier of an owner uses these.
	tails
	protocol
}

// A position is a snapshot of the applier's progress.
type position struct {
	received    uint64
	backlog     bool
	lastArrival time.Time
	needsInfo   bool // only a stream info can release the waiting writes soon
	inBatch     bool // they wait for the last message of a batch, which may have another key
}

func (a *applier) position() position {
	a.mu.Lock()
	defer a.mu.Unlock()
	g := &a.holes
	waits, inside := len(a.pending) > 0, g.batches.isInside(g.received)
	return position{
		received:    g.received,
		backlog:     g.backlog,
		lastArrival: g.lastArrival,
		needsInfo:   waits && (!a.streaming || !g.partial && (!g.hot || inside)),
		inBatch:     waits && a.streaming && g.partial && inside,
	}
}

// withHoles calls f with the hole tracker.
func (a *applier) withHoles(f func(*holeTracker)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	f(&a.holes)
}

// expectBacklog notes that the feed has messages to deliver.
func (a *applier) expectBacklog() {
	a.withHoles(func(g *holeTracker) { g.backlog = true })
}

// skip advances to last because the stream held no message after received, unless one has arrived
// since.
func (a *applier) skip(received, last uint64) {
	a.withHoles(func(g *holeTracker) {
		if g.received == received {
			a.replicator.receipts.missed(received, last)
			g.skip(last)
		}
	})
}

// receive takes messages of the feed and applies those that are due. It reports whether others are
// waiting for time to pass.
func (a *applier) receive(batch []delivery) (waiting bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(batch) > 0 {
		defer signal(a.progress)
	}
	exact := a.holes.exact
	for i := range batch {
		if err := a.add(&batch[i]); err != nil {
			return false, err
		}
	}
	if err := a.mergeTail(); err != nil {
		return false, err
	}
	if a.holes.closed < a.holes.received {
		signal(a.holeOpened)
	}
	now := time.Now()
	before := a.holes.released
	if a.streaming {
		a.holes.release(now, a.replicator.awaited.Load() > before && !a.hasTails())
	}
	if a.pendingBytes > maxPendingBytes || !a.served && a.pendingBytes > hiddenBatchBytes {
		a.holes.advance(a.holes.received, now)
	}
	provedExact := a.holes.exact > exact && a.holes.exact == before
	if a.holes.released > before || provedExact {
		if _, err := a.apply(&kv.ReplicaPart{}, 0); err != nil {
			return false, err
		}
	}
	return a.streaming && a.holes.released < a.holes.received, nil
}

// add queues a message.
func (a *applier) add(d *delivery) error {
	// An older server that lags starts a consumer at its own last revision, before the requested one.
	if d.control || d.revision <= a.holes.received {
		return nil
	}
	isFirst := isGuardedAsNew(d.msg.Header)
	a.takeAnnotation(d)
	r, err := a.decode(d)
	if err != nil {
		return err
	}
	if isFirst || a.streaming && a.holes.isNext(d.revision) {
		a.vouched = append(a.vouched, d.revision)
	}
	a.holes.observe(d)
	if r.unstorable {
		a.replicator.log.Warn(a.replicator.kind()+": skipping a message with an invalid key", "revision", r.Revision, "key", r.Key)
		return nil
	}
	a.pending = append(a.pending, store.Replayed{Record: r.Record})
	a.pendingBytes += r.Len() + recordOverhead
	return nil
}

// decode returns the record of a message, and consumes its headers.
func (a *applier) decode(d *delivery) (record, error) {
	keepsHistory := isPurgeWithoutRollup(d.msg.Header)
	d.batch = batchPlaceOf(d.msg.Header)
	var deadline int64
	var hasDeadline bool
	deadlineFlags := onserver.Header(d.msg.Header).DeadlineFlags()
	if a.replicator.readsProtocol() {
		deadline, hasDeadline = a.takeProtocolHeaders(d)
	} else {
		onserver.Header(d.msg.Header).RemoveOwn()
	}
	r, err := a.layout.recordOf(d, &a.source)
	switch {
	case err != nil:
		return r, err
	case hasDeadline:
		r.Deadline = deadline
	case r.neverExpires && a.replicator.isOwned(): // a new local bucket would stop the watchers of the bucket
		r.Deadline = engine.Exempt
	case r.neverExpires && a.source.TTL == nil:
		reason := fmt.Sprintf("revision %d is exempt from the bucket's TTL", r.Revision)
		return r, &resyncError{reason: reason, sameHistory: a.streaming || !a.served, exempt: true}
	}
	r.Operation |= deadlineFlags
	if r.unstorable || keepsHistory {
		a.suspect = true
		a.unmatched = max(a.unmatched, r.Revision)
	}
	return r, nil
}

// isPurgeWithoutRollup reports whether a message removes a key's history from the local bucket, but
// not from the stream.
func isPurgeWithoutRollup(header nats.Header) bool {
	return header.Get(operationHeader) == operationPurge && header.Get(jetstream.MsgRollup) == ""
}

// apply applies the released records together with the removals in part, and publishes the new
// position. Part lists every removal up to the revision verified. The result is the number of
// revisions that part.Lost has removed.
func (a *applier) apply(part *kv.ReplicaPart, verified uint64) (removed int, err error) {
	if err := a.dropSweptLocked(); err != nil { // or a write would show the erased history of its key
		return 0, err
	}
	upTo := a.holes.released
	n := sort.Search(len(a.pending), func(i int) bool { return a.pending[i].Revision > upTo })
	part.Records = a.pending[:n]
	a.rollUpSwept(part.Records)
	a.account(part, verified)
	if len(part.Lost) > 0 {
		without := *part
		without.Lost = nil
		removed = a.local.Revisions(&without) - a.local.Revisions(part)
	}
	if a.replicator.isOwned() {
		part.Newest = upTo // a commit names the stream's last revision, even if that is gone
	}
	a.addRollups(part, a.local)
	if a.served {
		a.noteExactness()
	}
	if n > 0 || part.Newest > 0 || a.local.Revisions(part) != a.local.Revisions(nil) {
		a.vouch(upTo)
		if err := a.annotate(part.Records); err != nil {
			return 0, err
		}
		if err := a.local.Apply(part); err != nil {
			return 0, fmt.Errorf("write to the local bucket: %w", err)
		}
	}
	var current time.Time
	if n > 0 {
		// The local bucket holds everything that the bucket had when its newest record was written.
		current = time.Unix(0, part.Records[n-1].Created).Add(-a.ahead)
	}
	for i := range part.Records {
		a.pendingBytes -= part.Records[i].Len() + recordOverhead
	}
	a.pending = slices.Delete(a.pending, 0, n)
	if len(a.pending) == 0 && cap(a.pending) > inboxSize {
		a.pending = nil // do not keep the buffer of a backlog
	}
	a.report(current)
	a.endTurns(upTo, a.replicator.opts.Owner)
	return removed, nil
}

// deletesInside reports whether any single message can be deleted from the history of a key. The
// clients do not create such buckets.
func deletesInside(stream *jetstream.StreamConfig) bool {
	return rule.KeepsHistory(int(stream.MaxMsgsPerSubject)) && !stream.DenyDelete
}

// report publishes the position of a served local bucket, which was up to date at the time current.
func (a *applier) report(current time.Time) {
	if !a.served {
		return
	}
	a.replicator.update(func(s *status) {
		if s.Revision != a.holes.released {
			s.Changes++
		}
		s.Revision = a.holes.released
		s.Newest = max(s.Newest, a.holes.received)
		s.exact = min(a.holes.exact, a.holes.released)
		s.advanceCurrent(current)
	})
}

// A checkpoint is what the control loop has learned from a stream info.
type checkpoint struct {
	info      *streamInfo
	upTo      uint64         // apply the records up to here
	removals  kv.ReplicaPart // and these removals
	verified  uint64         // removals is complete up to this revision
	streaming bool           // apply later records on arrival
}

// commit applies a checkpoint atomically, and adopts the stream's configuration. It returns the
// number of revisions that removals.Lost has removed.
func (a *applier) commit(c *checkpoint) (removed int, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	cfg, err := a.source.config(&c.info.Config, &a.replicator.opts)
	if err != nil {
		return 0, err
	}
	cfg, _ = streamcfg.KeepRecorded(cfg, new(a.local.Bucket().Config()))
	// A longer history applies to the pending records. A shorter one waits for them, or the local
	// bucket would show a trimmed history without the writes that preceded the change.
	during := cfg
	if history := a.local.Bucket().Config().History; cfg.History > history {
		a.suspect = true
	} else {
		during.History = history
	}
	if err := a.assumeDoubts(c.info.StreamInfo); err != nil {
		return 0, fmt.Errorf("write to the local bucket: %w", err)
	}
	if err := a.local.Configure(during); err != nil {
		return 0, err
	}
	a.stream = c.info.Config
	a.ahead = c.info.TimeStamp.Sub(c.info.sent)
	a.replicator.clock.set(a.local)
	inside.KV.EngineOf(a.local.Bucket()).SetCopiedAt(c.info.Created.UnixNano())
	a.holes.advance(c.upTo, time.Now())
	if !a.streaming {
		a.holes.heldSince = time.Now()
	}
	a.streaming = c.streaming
	if removed, err = a.apply(&c.removals, c.verified); err != nil {
		return 0, err
	}
	return removed, a.local.Configure(cfg)
}

// publish calls serve, which makes the local bucket visible, and reports its position.
func (a *applier) publish(serve func() error) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.noteExactness()
	if err := serve(); err != nil {
		return err
	}
	a.local = a.replicator.served.Load().replica // see publishOwned
	a.served = true
	a.report(time.Time{})
	return nil
}

// supersedes reports whether the pending records trim all of these revisions of the local bucket.
func (a *applier) supersedes(revisions []uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	with := &kv.ReplicaPart{Records: a.pending, Lost: revisions}
	return a.local.Revisions(with) == a.local.Revisions(&kv.ReplicaPart{Records: a.pending})
}

// takeSuspicion reports whether the local bucket may lack a revision of the stream, and resets that.
func (a *applier) takeSuspicion() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	suspect := a.suspect
	a.suspect = false
	return suspect
}

// hasUnmatchedAfter reports whether an audit up to a revision would end before a message that makes
// the counts differ.
func (a *applier) hasUnmatchedAfter(revision uint64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.unmatched > revision
}
