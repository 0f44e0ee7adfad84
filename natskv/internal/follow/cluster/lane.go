package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/onserver"
)

// Lanes implement group commit for the transactions of one database. Most commits are simply sent
// concurrently, but some would fail each other's guards although they do not conflict:
//
//   - Of all commits with a stream guard for the same revision, only the first succeeds.
//   - A cluster rejects a key guard while another guard of that key is in flight, even if neither
//     commit writes the key.
//
// Sent separately, such commits succeed at a rate of one per round trip. So they wait in a queue,
// the lane. The first is the lane's leader, which has nothing to do with the stream's leader. It
// takes the waiting transactions that are independent into a group, which is sent as one atomic
// batch with the guards of all (group.go). A transaction is independent if it neither reads nor
// writes a key that an earlier participant writes, so the group is equivalent to its participants
// in order.
//
// For example, three transactions arrive while an earlier commit occupies the lane:
//
//	T1 lists "prices.*", writes order.1     leads
//	T2 lists "prices.*", writes order.2     joins: one stream guard covers T1 and T2
//	T3 lists "order.*", writes total        waits, because T1 writes a key that it has listed
//
// A leader that finds no other participant commits as if there were no lanes. commitToOneReplica
// has a third use of a lane.

const (
	// maxGroupBytes limits the values of a group.
	maxGroupBytes = 1 << 20

	// maxGroups is how many groups a transaction joins in one attempt. It then commits alone, so
	// the conflicts and cancellations of others cannot starve it.
	maxGroups = 3

	// A bucket with one replica uses a lane once it has more than maxLoneBatches concurrent
	// batches. It continues for crowdedFor, because their number drops briefly whenever a group
	// returns.
	maxLoneBatches = 3
	crowdedFor     = 100 * time.Millisecond

	// With one replica, a commit that cannot share a group skips the lane if its values have at
	// most maxSkippingBytes, so all such open batches are together no larger than one group. A
	// commit has too many writes to share unless minSharers like it fit into a group.
	maxSkippingBytes = maxGroupBytes / maxOpenBatches
	minSharers       = 4

	// A transaction joins no group if a value that it has read expires within expiryHorizon, which
	// outlasts an election. After a lost response, a commit with a stream guard is not sent again
	// once such a value has expired. One participant could thus make the outcome of all the others
	// unknown.
	expiryHorizon = 15 * time.Second
)

// After these errors, the writes of a participant are not stored, and never will be.
var (
	errAlone   = errors.New("the transaction must commit alone")
	errRegroup = errors.New("the group has lost a participant")
)

// lanes are the two lanes of a bucket: for commits with a stream guard, and for those with only key
// guards. In a common lane, the latter would share a stream guard, which plain clients can starve.
type lanes struct {
	stream, keys lane

	// In a replicated bucket, an attempt registers the keys that it reads and does not write. With one
	// replica, it registers the keys that it writes.
	users keyUsers

	mu        sync.Mutex
	batches   int       // the attempts in commitToOneReplica
	crowdedAt time.Time // when these were last more than maxLoneBatches
}

// A lane has one leader at a time.
type lane struct {
	mu      sync.Mutex
	led     bool
	waiting []*participant
}

// A participant is an attempt that waits in a lane, or is part of a group.
type participant struct {
	ctx      context.Context
	proposal *engine.Proposal
	called   chan *group // receives its group, or nil if it is the next leader
	offset   int         // of its writes in those of the group
}

// addBatch counts a batch for one replica, and reports whether it should use a lane.
func (l *lanes) addBatch() (crowded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches++
	if l.batches > maxLoneBatches {
		l.crowdedAt = time.Now()
	}
	return time.Since(l.crowdedAt) < crowdedFor
}

func (l *lanes) removeBatch() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches--
}

// canShare reports whether a proposal may be in a group. A bucket that evicts has no groups,
// because the write of one participant could evict a key that the next participant has read.
func (b *bucket) canShare(p *engine.Proposal) bool {
	s := b.settings.Load()
	if !s.stream.AllowAtomicPublish || s.evicts() || len(p.Writes) >= maxBatch {
		return false
	}
	return !p.ExpiresWithin(expiryHorizon) && len(b.dueVersions(p.Writes)) == 0
}

// commitAttempt commits the current attempt, in a group if that helps.
func (c *commit) commitAttempt(ctx context.Context) (last uint64, err error) {
	b, p := c.bucket, c.proposal
	read, ranges := p.Read()
	slices.Sort(read)
	read = slices.Compact(read)
	if ranges || len(read) > len(p.Writes) {
		return c.commitThrough(ctx, &b.lanes.stream)
	}
	if b.settings.Load().stream.Replicas <= 1 {
		return c.commitToOneReplica(ctx)
	}
	if len(read) == 0 {
		return c.commitAlone(ctx)
	}
	written := p.Written()
	onlyRead := slices.DeleteFunc(read, func(key string) bool { return slices.Contains(written, key) })
	contended := b.lanes.users.add(onlyRead)
	defer b.lanes.users.remove(onlyRead)
	if contended {
		return c.commitThrough(ctx, &b.lanes.keys)
	}
	return c.commitAlone(ctx)
}

// commitToOneReplica commits an attempt with key guards to a bucket with one replica. Without
// replication, no guard is ever in flight, so guards need no lane.
//
// A lane helps for another reason. If such a bucket is in files, nats-server creates and syncs
// files for each atomic batch, one batch at a time. That takes milliseconds, so many concurrent
// batches are faster as one group. A few are not: a lane has one commit in flight, so the server
// would be idle during each round trip (BenchmarkClusterTransact). Nor does a group help our own
// server, which has group commit.
//
// Commits that write the same key, or that have many writes, cannot share a group, so a lane sends
// one per round trip. Small ones therefore skip it. Large ones must wait nevertheless, because a
// commit that has not been sent fails cleanly at its deadline. Sent at once over a narrow link,
// they would all be late, and all have an unknown outcome. Those with a common key wait in
// commitOverlapping, and the others in the lane.
func (c *commit) commitToOneReplica(ctx context.Context) (last uint64, err error) {
	b, p := c.bucket, c.proposal
	if len(p.Writes) <= 1 || b.settings.Load().stream.Storage != jetstream.FileStorage {
		return c.commitAlone(ctx)
	}
	isSmall := valueBytes(p) <= maxSkippingBytes
	if isSmall && len(p.Writes) > maxBatch/minSharers {
		return c.commitAlone(ctx)
	}
	written := p.Written()
	overlaps := b.lanes.users.add(written)
	defer b.lanes.users.remove(written)
	if isSmall && overlaps {
		return c.commitAlone(ctx)
	}
	crowded := b.lanes.addBatch()
	defer b.lanes.removeBatch()
	if !crowded || b.remote.nc.ConnectedServerName() == onserver.OwnServerName {
		return c.commitAlone(ctx)
	}
	if b.turns.running(written) != nil { // as the leader, it would make all others wait for that turn
		return c.commitAlone(ctx)
	}
	if overlaps {
		return c.commitOverlapping(ctx)
	}
	return c.commitThrough(ctx, &b.lanes.keys)
}

// commitOverlapping commits a large attempt that writes the same key as another. Such commits are
// sent concurrently, as long as they are together no larger than one group.
func (c *commit) commitOverlapping(ctx context.Context) (last uint64, err error) {
	b := c.bucket
	if !c.mayQueue() {
		return c.commitAlone(ctx)
	}
	size := int64(min(valueBytes(c.proposal), maxGroupBytes))
	if err := b.overlapping.Acquire(ctx, size); err != nil {
		return 0, err
	}
	defer b.overlapping.Release(size)
	return c.commitAlone(ctx)
}

// mayQueue reports whether the attempt may wait behind other commits. The holder of a turn must not,
// because those may be waiting for its turn.
func (c *commit) mayQueue() bool { return c.turn == nil && c.bucket.canShare(c.proposal) }

// commitThrough tries the groups of a lane, and finally commits alone.
func (c *commit) commitThrough(ctx context.Context, l *lane) (last uint64, err error) {
	for range maxGroups {
		if !c.mayQueue() {
			break
		}
		last, err := c.commitInLane(ctx, l)
		if err == errAlone {
			break
		}
		if err != errRegroup {
			return last, err
		}
	}
	return c.commitAlone(ctx)
}

// commitInLane waits until the attempt is the leader or in a group, and returns its result.
func (c *commit) commitInLane(ctx context.Context, l *lane) (last uint64, err error) {
	if _, err := c.proposal.Validate(); err != nil {
		return 0, err
	}
	c.guardsStream = l == &c.bucket.lanes.stream
	if c.guardsStream {
		if err := c.awaitRemovals(ctx); err != nil { // now, or the request would hold up the lane
			return 0, err
		}
	}
	p := &participant{ctx: ctx, proposal: c.proposal, called: make(chan *group, 1)}
	g, err := l.await(p)
	if err != nil {
		return 0, err
	}
	if g == nil {
		g = c.formGroup(l, p)
	}
	if g == nil {
		defer l.passOn()
		return c.commitAlone(ctx)
	}
	return g.result(c, p)
}

// formGroup starts a group, which takes over the leader's turn and the lane. It returns nil if the
// leader must commit alone. That includes a leader with an error, which its own commit will report.
func (c *commit) formGroup(l *lane, leader *participant) *group {
	b := c.bucket
	if !leader.isReady(b) {
		return nil
	}
	if c.admit(leader.ctx) != nil || !leader.isReady(b) { // more participants arrive during the wait
		return nil
	}
	participants := l.gather(b, leader)
	if len(participants) == 1 {
		return nil
	}
	g := newGroup(b, participants, c.turn)
	c.turn = nil
	for _, p := range participants[1:] {
		p.called <- g
	}
	go g.run(l)
	return g
}

// isReady reports whether a participant can join a group: it has no conflict yet, is not cancelled,
// and may share a commit.
func (p *participant) isReady(b *bucket) bool {
	_, err := p.proposal.Validate()
	return err == nil && p.ctx.Err() == nil && b.canShare(p.proposal)
}

func valueBytes(p *engine.Proposal) (bytes int) {
	for i := range p.Writes {
		bytes += len(p.Writes[i].Value)
	}
	return bytes
}

// await returns the group of a participant, or nil if it is the leader.
func (l *lane) await(p *participant) (*group, error) {
	if l.enter(p) {
		return nil, nil
	}
	select {
	case g := <-p.called:
		return g, nil
	case <-p.ctx.Done():
	}
	if l.leave(p) {
		return nil, p.ctx.Err()
	}
	return <-p.called, nil
}

// enter makes a participant the leader if there is none, and otherwise queues it.
func (l *lane) enter(p *participant) (leads bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.led {
		l.waiting = append(l.waiting, p)
		return false
	}
	l.led = true
	return true
}

// leave removes a participant, and reports whether it was still waiting.
func (l *lane) leave(p *participant) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiting, p)
	if i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
	}
	return i >= 0
}

// passOn makes the first waiting participant the leader.
func (l *lane) passOn() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.led = len(l.waiting) > 0
	if l.led {
		l.waiting[0].called <- nil
		l.waiting = slices.Delete(l.waiting, 0, 1)
	}
}

// gather returns a leader with the waiting participants that can follow it in one batch.
func (l *lane) gather(b *bucket, leader *participant) (participants []*participant) {
	written, writes, size := map[string]bool{}, 0, 0
	add := func(p *participant) {
		p.offset = writes
		participants = append(participants, p)
		writes += len(p.proposal.Writes)
		size += valueBytes(p.proposal)
		for _, key := range p.proposal.Written() {
			written[key] = true
		}
	}
	add(leader)
	l.mu.Lock()
	defer l.mu.Unlock()
	var rest []*participant
	for _, p := range l.waiting {
		fits := writes+len(p.proposal.Writes) <= maxBatch && size+valueBytes(p.proposal) <= maxGroupBytes
		if fits && !p.proposal.DependsOn(written) && p.isReady(b) {
			add(p)
		} else {
			rest = append(rest, p)
		}
	}
	l.waiting = rest
	return participants
}
