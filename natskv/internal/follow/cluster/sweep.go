package cluster

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/base/ctxsync"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

// With DeleteMarkerTTL, a deleted key should disappear with its history when its marker expires.
// The obvious way is to give the marker a TTL on the server. But the server would remove only the
// marker, and in a bucket with a history the deleted value would return:
//
//	3 a=1   7 delete a     after the server has expired revision 7, a is 1 again
//
// Nor can the marker be a rollup, because the history must stay readable until the deadline. So the
// deadline is in a header that the server ignores, and only the caches know it. They hide the key
// from the deadline on. Any database then sweeps the key: it erases the key up to the marker, here
// up to revision 7, which spares a concurrent write at revision 8.
//
//	when                          which keys
//	after opening, each second    all, unless another database is sweeping
//	the bucket is full            all, until the commit fits
//	Close                         all, for a limited time
//	a commit writes the key       that key, by a rollup in the commit (overwrite.go)
//
// This file decides when to sweep. sweep_purge.go erases by purges. A database without that
// permission erases by messages (sweep_rollup.go), for which sweep_reserve.go leaves room in the
// bucket. Reads already hide the keys that a sweep erases, so no call of any database waits for
// the cache to reflect it.

const (
	// sweepInterval is the mean time between two looks at the cache. It varies, so that usually one
	// database has begun before the others look.
	sweepInterval = time.Second

	// maxSweepKeys is how many keys are erased after one CatchUp.
	maxSweepKeys = 256

	// sweepTimeout ends a batch, for which writes to a full bucket wait, after its current round.
	sweepTimeout = 5 * time.Second

	// peerSilence is how long a database leaves the sweep to another that has reported a batch. It
	// is also how long one that must not purge waits for another that may.
	peerSilence = 2 * time.Second

	// With History 1, the server expires markers by itself, and a cache notices that within
	// strandedAfter. A marker that is still cached then has no TTL on the server: see
	// markersToSweep.
	strandedAfter = time.Minute

	// Close sweeps for minLastSweep, and for lastSweepPerMarker longer for each marker that the
	// database has written and not erased. So a series of short processes removes what it adds.
	minLastSweep       = time.Second
	maxLastSweep       = 5 * time.Second
	lastSweepPerMarker = time.Millisecond
)

// A sweeper is the state of the sweeps of one bucket.
type sweeper struct {
	access  purgeAccess
	testing ctxsync.Mutex // is held while lacksPurges tests the permission
	denied  moment        // when that test was last denied

	batch   ctxsync.Mutex   // is held during a batch, and guards refused
	refused map[string]bool // the keys whose rollups had no response since the last test of access

	failures   atomic.Uint64 // counts the batches for a caller that have erased nothing
	reports    atomic.Uint64 // counts the reports of sweeps, by any database
	owed       atomic.Int64  // delete markers written minus keys erased: see lastSweepPerMarker
	hasWritten atomic.Bool
	usage      atomic.Pointer[usage]
	peerSwept  moment
	rolledUp   moment
}

// A moment is when something last happened. It is safe for concurrent use.
type moment struct{ at atomic.Pointer[time.Time] }

func (m *moment) set() { m.at.Store(new(time.Now())) }

func (m *moment) isWithin(d time.Duration) bool {
	at := m.at.Load()
	return at != nil && time.Since(*at) < d
}

// An urgency says whether a caller waits for a sweep.
type urgency bool

const (
	inBackground urgency = false
	forCaller    urgency = true
)

// keepsMarkers reports whether expired delete markers stay in the stream until they are swept.
func (s *settings) keepsMarkers() bool { return rule.KeepsHistory(int(s.History)) }

// sweepUntilStopped sweeps in the background until the replicator stops.
func (b *bucket) sweepUntilStopped() {
	_ = b.replicator.AwaitCache(b.remote.life) // sweepAll does nothing without a cache
	for {
		b.sweepAll(b.remote.life, inBackground)
		b.replicator.AwaitActivity()
		select {
		case <-b.replicator.Done():
			return
		case <-time.After(sweepInterval/2 + rand.N(sweepInterval)):
		}
	}
}

// sweepBeforeClose sweeps for a limited time. Otherwise processes that exit before a background
// sweep can run would add markers, and never remove any.
func (b *bucket) sweepBeforeClose() {
	if !b.remote.nc.IsConnected() {
		return
	}
	owed := time.Duration(max(b.sweeper.owed.Load(), 0))
	ctx, cancel := context.WithTimeout(b.remote.life, min(minLastSweep+owed*lastSweepPerMarker, maxLastSweep))
	defer cancel()
	b.sweepAll(ctx, forCaller)
}

// sweepAll sweeps until no key is left, a batch fails, or another database does the work.
func (b *bucket) sweepAll(ctx context.Context, u urgency) {
	for more := b.replicator.Local() != nil; more && !b.sweeper.peerSwept.isWithin(peerSilence); {
		more = b.sweep(ctx, u).erased > 0
	}
}

// sweepForRoom sweeps because a commit has found the bucket full. It reports whether a sweep has
// made room, or is about to because the server will soon expire its rollups.
func (b *bucket) sweepForRoom(ctx context.Context) bool {
	if result := b.sweep(ctx, forCaller); result.erased+result.gone > 0 {
		return true
	}
	return b.sweeper.rolledUp.isWithin(rollupLife) && b.remote.pause(ctx, overloadPause) == nil
}

// A sweepResult counts the keys of a batch that the stream no longer holds.
type sweepResult struct {
	erased int
	gone   int // another database was first, and its report has not arrived
}

// sweep erases one batch of keys. A failure is only logged, because the keys stay hidden.
func (b *bucket) sweep(ctx context.Context, u urgency) (result sweepResult) {
	s := b.settings.Load()
	if s.stream.DenyPurge || len(b.markersToSweep(b.engine().Now(), 1, nil)) == 0 {
		return result
	}
	failures := b.sweeper.failures.Load()
	if b.sweeper.batch.LockContext(ctx) != nil {
		return result
	}
	defer b.sweeper.batch.Unlock()
	if b.sweeper.failures.Load() != failures { // the writes that have waited for a batch share its failure
		return result
	}
	if u == inBackground && b.sweeper.access.isDenied() && !b.mayRollUp() {
		return result
	}
	if !b.sweeper.access.isDenied() {
		b.sweeper.refused = nil
	}
	result = b.sweepOnce(ctx, u)
	if u == forCaller && result == (sweepResult{}) && ctx.Err() == nil {
		b.sweeper.failures.Add(1)
	}
	return result
}

// sweepOnce is sweep with sweeper.batch held.
func (b *bucket) sweepOnce(ctx context.Context, u urgency) (result sweepResult) {
	batchCtx, cancel := context.WithTimeout(ctx, sweepTimeout)
	defer cancel()
	batch, err := b.beginSweepBatch(batchCtx, func(at int64) []*engine.Version {
		return b.markersToSweep(at, maxSweepKeys, b.isSkipped)
	})
	switch {
	case err != nil || len(batch.markers) == 0:
	case batch.mayPurge(batchCtx, u):
		result, err = batch.purgeMarkers(ctx, batchCtx, u)
	case b.mayRollUp():
		result, err = batch.rollUp(batchCtx, u)
	}
	b.sweeper.owed.Add(-int64(result.erased))
	if err != nil && b.remote.interruption(batchCtx) == nil {
		b.remote.Log.Warn("cluster: expired delete markers stay in the stream", "bucket", b.name, "reason", err)
	}
	return result
}

// markersToSweep is Engine.MarkersToErase. With History 1, it returns the markers that the server
// has not expired, because they were written under a longer history.
func (b *bucket) markersToSweep(at int64, limit int, skip func(*engine.Version) bool) []*engine.Version {
	if b.settings.Load().keepsMarkers() {
		return b.engine().MarkersToErase(at, limit, skip)
	}
	return b.engine().OverdueMarkers(at-int64(strandedAfter), limit, skip)
}

// isSkipped reports whether a sweep skips a marker. sweeper.batch is held.
func (b *bucket) isSkipped(marker *engine.Version) bool {
	return b.sweeper.refused[marker.Key] || b.replicator.IsSwept(marker.Key, marker.Revision)
}

// A sweepBatch is a set of keys to erase, each up to a version, with a pin of the stream in which
// the versions were read. In a sweep, these are delete markers that were still the newest revisions
// of their keys after their deadlines. purgeDue uses the type for due versions of any kind.
type sweepBatch struct {
	*pin
	markers []*engine.Version
	rounds  int // that have begun
}

// beginSweepBatch selects the markers of a batch. It notes the time, brings the cache up to date,
// and then calls find with the noted time.
//
// The order matters. If a key is written again just before the deadline of its marker, its history
// must stay, but a lagging cache would still show the marker as the newest revision. After catching
// up, the cache has every write that preceded the noted time. The stream info for that also checks
// the pin, so the first round needs no check of its own.
func (b *bucket) beginSweepBatch(ctx context.Context, find func(at int64) []*engine.Version) (*sweepBatch, error) {
	at := b.engine().Now()
	x := &sweepBatch{pin: b.pin(b.cache.Load())}
	if len(find(at)) == 0 {
		return x, nil
	}
	_, err := b.reach(ctx, func(ctx context.Context) (*jetstream.StreamInfo, error) {
		info, err := b.leaderInfo(ctx)
		if err == nil {
			x.observe(info)
		}
		return info, err
	})
	if err != nil {
		return x, err
	}
	markers := find(at)
	if x.err() == nil { // or the next batch finds the markers of the new history
		x.markers = markers
	}
	return x, nil
}

// beginRound checks the pin before a round of purges or rollups. After an error, the batch must
// send nothing more.
func (x *sweepBatch) beginRound(ctx context.Context) error {
	x.rounds++
	if err := x.interruption(ctx); err != nil || x.rounds == 1 {
		return err
	}
	return x.check(ctx)
}

// reportSwept tells all caches that the server has erased keys up to their markers.
func (b *bucket) reportSwept(markers map[string]uint64) {
	if len(markers) == 0 {
		return
	}
	b.sweeper.reports.Add(1)
	for _, part := range splitPurges(markers, b.hintSize()) {
		b.remote.tellPeers(b.name, &peerMessage{Owner: b.remote.id, Purged: part, Swept: true})
	}
	b.replicator.Swept(markers) // last, or a write could reach a peer that still holds the history
}

// onPeerSwept receives the reportSwept of another database.
func (b *bucket) onPeerSwept(markers map[string]uint64) {
	b.sweeper.reports.Add(1)
	b.sweeper.peerSwept.set()
	b.replicator.Swept(markers)
}

// noteCommit records the writes of a commit that the server has stored.
func (s *sweeper) noteCommit(writes []engine.Write) {
	s.hasWritten.Store(true)
	for i := range writes {
		if writes[i].Op == store.Delete {
			s.owed.Add(1)
		}
	}
}
