package removal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// This file models a stream and its local bucket, which is a real engine. Other clients, the
// server's expiry and the feed act before and after each request. It runs in a synctest bubble.

const (
	halfTrip      = 5 * time.Millisecond
	checkInterval = 10 * time.Second
	memberLag     = 4 * halfTrip // how much later another member applies a change

	// requestCost is the traffic of a request, in listed headers.
	requestCost = 4
)

var errInjected = errors.New("injected failure")

// A scenario describes a bucket and its clients. Rates are the most events per half round trip.
type scenario struct {
	keys     int  // a quarter of them are deleted
	depth    int  // of the histories
	partial  bool // the local bucket has three of four keys
	listFits bool // the list of deleted revisions fits into a reply
	lagging  bool // another member than the leader can answer

	writes   int           // rate of overwrites
	expiring int           // rate of writes with a TTL
	late     time.Duration // how long the server keeps an expired message
	purges   int           // rate at which PurgeDeletes removes keys, oldest first
	hints    bool          // purges come with hints, some of which are lost or wrong
	failures bool          // some requests fail
}

// A message is a record of the stream.
type message struct {
	store.Record
	selected bool      // the local bucket has its key
	removed  time.Time // zero while the leader holds it
}

// A model implements [Stream] and [Local].
type model struct {
	scenario
	t       *testing.T
	random  *rand.Rand
	finder  *Finder
	options Options

	log       []*message            // by revision, from 1
	histories map[string][]*message // of the messages that the leader holds
	timed     []*message            // those with a deadline
	deleted   []string              // the keys that PurgeDeletes has yet to remove
	latest    Info
	quiet     bool // the other clients have stopped

	replica  *kv.Replica
	received int // the last revision that the feed has passed
	tally    []Growth
	tallied  uint64 // the tally has the records after this revision

	traffic int // in listed headers
	scans   int // of the whole stream
}

func keyOf(i int) string { return fmt.Sprint("k", i) }

func newModel(t *testing.T, s scenario, seed uint64) *model {
	db := kv.New()
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	replica, err := db.NewReplica(t.Context(), kv.Config{Bucket: "b", History: uint8(s.depth)}, nil)
	require.NoError(t, err)
	m := &model{scenario: s, t: t, random: rand.New(rand.NewPCG(seed, 0)), histories: map[string][]*message{}, replica: replica}
	m.options = Options{Partial: s.partial, Interval: checkInterval, Audit: new(Audit), Hints: new(Hints), Presumed: new(Presumed)}
	m.finder = New(m, m, m.options)
	for i := range s.keys {
		if i < m.liveKeys() {
			m.write(i, store.Put, 0)
			continue
		}
		m.write(i, store.Delete, 0)
		m.deleted = append(m.deleted, keyOf(i))
	}
	m.deliver(len(m.log))
	m.latest = m.info()
	time.Sleep(time.Second)
	return m
}

func (m *model) liveKeys() int { return m.keys * 3 / 4 }

// write appends a message, and trims the history of its key.
func (m *model) write(key int, op store.Operation, ttl time.Duration) {
	time.Sleep(time.Nanosecond) // distinct events have distinct times
	now := time.Now()
	added := &message{selected: !m.partial || key%4 != 3}
	added.Record = store.Record{Revision: uint64(len(m.log) + 1), Operation: op, Key: keyOf(key), Created: now.UnixNano()}
	if ttl > 0 {
		added.Deadline = now.Add(ttl).UnixNano()
		m.timed = append(m.timed, added)
	}
	m.log = append(m.log, added)
	history := append(m.histories[added.Key], added)
	m.histories[added.Key] = history
	if len(history) > m.depth {
		m.remove(history[0])
	}
}

func (m *model) remove(gone *message) {
	gone.removed = time.Now()
	m.histories[gone.Key] = slices.DeleteFunc(m.histories[gone.Key], func(other *message) bool { return other == gone })
}

// purge removes a key without a message.
func (m *model) purge(key string) {
	for _, gone := range slices.Clone(m.histories[key]) {
		m.remove(gone)
	}
	if !m.hints {
		return
	}
	switch m.random.IntN(8) {
	case 0: // lost
	case 1:
		m.options.Hints.Add(map[string]uint64{"*": 3, "..": 1})
	default:
		m.options.Hints.Add(map[string]uint64{key: uint64(len(m.log))})
	}
}

// advance lets half a round trip pass.
func (m *model) advance() {
	time.Sleep(halfTrip)
	due := time.Now().Add(-m.late).UnixNano()
	m.timed = slices.DeleteFunc(m.timed, func(timed *message) bool {
		if timed.removed.IsZero() && timed.Deadline <= due {
			m.remove(timed)
		}
		return !timed.removed.IsZero()
	})
	if !m.quiet {
		m.runClients()
	}
	m.deliver(m.received + m.random.IntN(len(m.log)-m.received+1))
}

func (m *model) runClients() {
	for range m.random.IntN(m.writes + 1) {
		m.write(m.random.IntN(m.liveKeys()), store.Put, 0)
	}
	for range m.random.IntN(m.expiring + 1) {
		const sessions = 8 // few enough to fill their histories
		m.write(m.keys+m.random.IntN(sessions), store.Put, time.Duration(m.random.IntN(8))*halfTrip)
	}
	for range min(m.random.IntN(m.purges+1), len(m.deleted)) {
		m.purge(m.deleted[0])
		m.deleted = m.deleted[1:]
	}
}

// deliver applies the messages up to a revision, as the feed does.
func (m *model) deliver(last int) {
	for ; m.received < last; m.received++ {
		next := m.log[m.received]
		if !next.selected {
			continue
		}
		trimmer := Trimmer{Engine: m.Engine(), Depth: m.depth}
		if m.depth > 1 {
			trimmer.Presumed = m.options.Presumed
		}
		growth, _ := trimmer.Add(&next.Record, next.Operation)
		if growth.Revision > m.tallied {
			m.tally = append(m.tally, growth)
		}
		require.NoError(m.t, m.replica.Apply(&kv.ReplicaPart{Records: []store.Replayed{{Record: next.Record}}, Lost: trimmer.Lost}))
	}
}

// request calls respond between two changes of the stream.
func (m *model) request(respond func()) error {
	m.traffic += requestCost
	m.advance()
	if m.failures && !m.quiet && m.random.IntN(20) == 0 {
		m.failures = m.random.IntN(2) == 0 // or a long search might never succeed
		return errInjected
	}
	respond()
	m.advance()
	return nil
}

// placeConsumer returns the time whose state a new consumer sees, and whether it is on the leader.
func (m *model) placeConsumer(needsLeader bool) (asOf time.Time, onLeader bool) {
	if needsLeader || !m.lagging || m.random.IntN(3) == 0 {
		return time.Now(), true
	}
	return time.Now().Add(-memberLag), false
}

func (msg *message) isRemovedBy(t time.Time) bool {
	return !msg.removed.IsZero() && !msg.removed.After(t)
}

func (m *model) info() Info {
	info := Info{LastSeq: uint64(len(m.log)), TimeStamp: time.Now(), Sent: time.Now().Add(-halfTrip)}
	info.LastTime = time.Unix(0, m.log[len(m.log)-1].Created)
	for _, msg := range m.log {
		if msg.removed.IsZero() {
			info.Msgs++
		} else if info.Msgs > 0 {
			info.NumDeleted++
		}
	}
	if !m.listFits {
		info.NumDeleted += 1 << 20
	}
	return info
}

func (m *model) Latest() Info { return m.latest }

func (m *model) CatchUp(_ context.Context, known Known) (Info, int, error) {
	for _, revision := range known.Lost {
		require.False(m.t, m.log[revision-1].removed.IsZero(), "revision %d is removed, but the stream holds it", revision)
	}
	part := kv.ReplicaPart{Lost: slices.Clone(known.Lost)}
	err := m.request(func() {
		m.latest = m.info()
		part.Oldest = 1 + uint64(slices.IndexFunc(m.log, func(msg *message) bool { return msg.removed.IsZero() }))
		for _, msg := range m.log {
			if known.Deleted && !msg.removed.IsZero() {
				part.Lost = append(part.Lost, msg.Revision)
			}
		}
	})
	if err != nil {
		return Info{}, 0, err
	}
	m.deliver(int(m.latest.LastSeq))
	removed := m.replica.Revisions(&kv.ReplicaPart{Oldest: part.Oldest}) - m.replica.Revisions(&part)
	return m.latest, removed, m.replica.Apply(&part)
}

func (m *model) Count(_ context.Context, from uint64, needsLeader bool) (c Count, err error) {
	err = m.request(func() {
		asOf, onLeader := m.placeConsumer(needsLeader)
		c = Count{At: time.Now().UnixNano(), OnLeader: onLeader}
		for _, msg := range m.log[from-1:] {
			if msg.selected && msg.Created <= asOf.UnixNano() && !msg.isRemovedBy(asOf) {
				c.Messages++
			}
		}
	})
	return c, err
}

// list returns the revisions that a listing does not visit. A lagging member waits for new
// messages, but can still hold removed ones.
func (m *model) list(revisions []uint64, needsLeader bool) (gone []uint64, err error) {
	err = m.request(func() {
		asOf, _ := m.placeConsumer(needsLeader)
		gone = slices.DeleteFunc(slices.Clone(revisions), func(revision uint64) bool { return !m.log[revision-1].isRemovedBy(asOf) })
		m.traffic += len(revisions) - len(gone)
	})
	return gone, err
}

func (m *model) FindGone(_ context.Context, suspects []*engine.Version, needsLeader bool) ([]uint64, error) {
	if len(suspects) == 0 {
		return nil, nil
	}
	return m.list(slices.Compact(slices.Sorted(slices.Values(RevisionsOf(suspects)))), needsLeader)
}

func (m *model) Absent(_ context.Context, revisions []uint64) ([]uint64, error) {
	return m.list(revisions, true)
}

func (m *model) Scan(_ context.Context, local *Inventory, from, to uint64) (Scan, error) {
	if from == 1 {
		m.scans++
	}
	gone, err := m.list(local.Between(from, to), true)
	return Scan{Gone: gone, Took: 2 * halfTrip}, err
}

func (m *model) DeletedListFits() bool         { return m.listFits }
func (m *model) Hurry() func()                 { return func() {} }
func (m *model) Engine() seam.Engine           { return inside.KV.EngineOf(m.replica.Bucket()) }
func (m *model) StopTally()                    { m.tally = nil }
func (m *model) HasUnmatchedAfter(uint64) bool { return false }

func (m *model) StartTally(after uint64) {
	m.tally = nil
	m.tallied = after
}

func (m *model) SizeBefore(isLater func(Growth) bool, after uint64) int {
	size := m.Engine().CountHeld(after, uint64(len(m.log)))
	for _, g := range m.tally {
		if isLater(g) {
			size -= g.After(after)
		}
	}
	return size
}

// removedRevisions returns the revisions that the leader no longer holds.
func (m *model) removedRevisions() (revisions []uint64) {
	for _, msg := range m.log {
		if !msg.removed.IsZero() {
			revisions = append(revisions, msg.Revision)
		}
	}
	return revisions
}

// heldRevisions returns the revisions of the selected keys that the leader holds, in ascending
// order.
func (m *model) heldRevisions() (revisions []uint64) {
	for history := range maps.Values(m.histories) {
		for _, msg := range history {
			if msg.selected {
				revisions = append(revisions, msg.Revision)
			}
		}
	}
	slices.Sort(revisions)
	return revisions
}
