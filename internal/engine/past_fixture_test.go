package engine_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/follow"
	"github.com/revkv/kv/internal/engine/gap"
	"github.com/revkv/kv/internal/filelog/ondemand"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/memstore"
)

// The tests of the past describe a log by a script, with one element for each revision:
//
//	put a, -, delete a 10, purge b 100
//
// A dash is a missing revision, and a number is a deadline in seconds. Revision n is created in
// second n, and tests read in second readTime. So the deadline 10 has passed, and 100 has not.
const readTime = 20

var (
	errFollows = errors.New("the bucket is a replica")
	errDisk    = errors.New("the disk has failed")
)

// second returns the time n seconds after the start of a synctest bubble.
func second(n int) int64 { return time.Date(2000, 1, 1, 0, 0, n, 0, time.UTC).UnixNano() }

func sleepUntil(at int64) {
	synctest.Sleep(time.Until(time.Unix(0, at)))
}

// runCases runs each case of a table in its own bubble.
func runCases[Case any](t *testing.T, cases map[string]Case, run func(*testing.T, Case)) {
	for name, c := range cases {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { run(t, c) }) })
	}
}

// A scriptedLog holds the records of a script, and discards appends.
type scriptedLog struct {
	follow.Part
	syncs   int
	readErr error // if not nil, Records yields it
}

func (l *scriptedLog) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		if l.readErr != nil {
			yield(store.Replayed{}, l.readErr)
			return
		}
		for _, r := range l.Part.Records {
			if !yield(r, nil) {
				return
			}
		}
	}
}

func (l *scriptedLog) Newest() uint64                        { return l.Part.Newest }
func (l *scriptedLog) Append([]store.Record, []uint64) error { return nil }
func (l *scriptedLog) Close() error                          { return nil }
func (l *scriptedLog) StopFinding()                          {}

func (l *scriptedLog) Sync() error {
	l.syncs++
	return nil
}

func (l *scriptedLog) StartFinding() (s ondemand.Summary, ok bool) {
	for _, r := range l.Part.Records {
		s.Add(&r.Record)
	}
	s.Newest = l.Newest()
	return s, true
}

func (l *scriptedLog) Find(ondemand.Range) ([]store.Replayed, error) {
	return nil, ondemand.ErrManyRecords
}

// A tailedLog is a scriptedLog that another process writes.
type tailedLog struct{ *scriptedLog }

func (tailedLog) Volatile() {}

// switchedHealth stops all writes once err is set.
type switchedHealth struct{ err atomic.Pointer[error] }

func (h *switchedHealth) Fail(err error) error { return err }

func (h *switchedHealth) Err() error {
	if err := h.err.Load(); err != nil {
		return *err
	}
	return nil
}

// A role says how an engine gets the revisions of its script.
type role int

const (
	asUnstarted      role = iota // reads them, and is not started, so it drops no expired version
	asPartial                    // the same, but reads keys on demand
	asWriter                     // commits them
	asMemory                     // commits them without a log
	asReplica                    // applies them one by one; without Gaps, it is a witness
	asPartialReplica             // reads keys on demand from the log of another process
)

// A setup describes a bucket.
type setup struct {
	role    role
	config  engine.Config // the default depth is 5
	gaps    *gap.Gaps
	script  string
	vouched []uint64 // see Replica.Vouch
}

// A bucket is an engine with the parts that a database gives it.
type bucket struct {
	*engine.Engine
	t       *testing.T
	replica *follow.Replica
	log     scriptedLog
	health  switchedHealth

	saved     atomic.Pointer[gap.Gaps]
	saves     atomic.Int32 // including the failed ones
	savesFail atomic.Bool
}

// open returns the bucket at readTime.
func (s setup) open(t *testing.T) *bucket {
	if s.role == asUnstarted || s.role == asPartial { // Read would correct times in the future
		sleepUntil(second(readTime))
	}
	b := &bucket{Engine: new(engine.Engine), t: t}
	b.replica = replicaOf(b.Engine)
	var log store.Log = &b.log
	switch s.role {
	case asMemory:
		log = new(memstore.Log)
	case asReplica:
		b.replica.Follow(errFollows)
	case asPartialReplica:
		b.replica.Follow(errFollows)
		log = tailedLog{&b.log}
	}
	s.config.Depth = cmp.Or(s.config.Depth, 5)
	b.Init(log, s.config, &b.health)
	t.Cleanup(b.shutdown)
	b.RestoreGaps(s.gaps, b.save)

	switch s.role {
	case asUnstarted:
		b.log.Part = b.parse(s.script)
		require.NoError(t, b.Read())
	case asPartial, asPartialReplica:
		b.log.Part = b.parse(s.script)
		require.NoError(t, b.ReadOnDemand())
		require.True(t, b.IsPartial())
	case asWriter, asMemory:
		b.RestoreGaps(gap.None(), b.save)
		require.NoError(t, b.Read())
		b.Start()
		b.write(s.script)
	case asReplica:
		b.apply(s.script, s.vouched...)
	}
	sleepUntil(second(readTime))
	return b
}

func (b *bucket) shutdown() { b.Shutdown(engine.ErrClosed) }

func (b *bucket) save(_ context.Context, g *gap.Gaps) error {
	b.saves.Add(1)
	if b.savesFail.Load() {
		return errDisk
	}
	b.saved.Store(b.GapsForSaving(g))
	return nil
}

// parse returns the next revisions.
func (b *bucket) parse(script string) (p follow.Part) {
	operations := map[string]store.Operation{"put": store.Put, "delete": store.Delete, "purge": store.Purge}
	p.Newest = b.Published()
	for element := range strings.SplitSeq(script, ", ") {
		p.Newest++
		if element == "-" {
			continue
		}
		words := strings.Fields(element)
		r := store.Record{Revision: p.Newest, Operation: operations[words[0]], Key: words[1], Created: second(int(p.Newest))}
		if len(words) > 2 {
			deadline, err := strconv.Atoi(words[2])
			require.NoError(b.t, err)
			r.Deadline = second(deadline)
		}
		p.Records = append(p.Records, store.Replayed{Record: r})
	}
	return p
}

func (b *bucket) write(script string) {
	for _, r := range b.parse(script).Records {
		sleepUntil(r.Created)
		_, err := b.Commit(b.t.Context(), []engine.Write{{Op: r.Operation, Key: r.Key, Deadline: r.Deadline}})
		require.NoError(b.t, err)
	}
}

func (b *bucket) apply(script string, vouched ...uint64) {
	for element := range strings.SplitSeq(script, ", ") {
		part := b.parse(element)
		sleepUntil(second(int(part.Newest)))
		b.replica.Vouch(vouched)
		require.NoError(b.t, b.replica.Apply(&part))
	}
}

// lose removes revisions from a replica.
func (b *bucket) lose(revisions ...uint64) {
	require.NoError(b.t, b.replica.Apply(&follow.Part{Lost: revisions}))
}

// own makes the engine the writer of its log, and saves what it assumes of the past.
func (b *bucket) own() *gap.Gaps {
	b.replica.Promote()
	b.Start()
	require.NoError(b.t, b.UpgradeGaps())
	return b.saved.Load()
}

func (b *bucket) configure(c engine.Config) {
	require.NoError(b.t, b.Configure(b.t.Context(), c, func() error { return nil }, func() {}))
}

// view returns a view that stays open until the end of the test.
func (b *bucket) view() *engine.View {
	v, err := b.View(b.t.Context())
	require.NoError(b.t, err)
	b.t.Cleanup(v.Close)
	return v
}

// states is statesIn for the present.
func (b *bucket) states(key string) string {
	v := b.view()
	defer v.Close()
	return statesIn(v, key)
}

// statesIn returns what a rollback finds for a key at each revision: the revision of its version, a
// dash if it had none, or a question mark if its state is unknown.
func statesIn(v *engine.View, key string) string {
	var states []string
	for revision := uint64(1); revision <= v.Revision(); revision++ {
		past := v.Past(revision)
		x := v.At(revision).Newest(key)
		known := !past.MayOmit(patternOf(key), "")
		for newest := range past.Changed(&engine.Range{Pattern: patternOf(key)}) {
			x, known = past.Before(newest)
		}
		switch {
		case !known:
			states = append(states, "?")
		case x == nil:
			states = append(states, "-")
		default:
			states = append(states, fmt.Sprint(x.Revision))
		}
	}
	return strings.Join(states, " ")
}

func patternOf(text string) subject.Pattern {
	pattern, _ := subject.Parse(text)
	return pattern
}

func depth(n int) engine.Config { return engine.Config{Depth: n} }

func deleteTTL(n time.Duration) engine.Config {
	return engine.Config{Depth: 5, DeleteTTL: n * time.Second}
}

var evicting = engine.Config{Depth: 5, MaxBytes: 1 << 20, Evict: true}

// withLoss returns complete Gaps with one permanent loss.
func withLoss(key string, l gap.Loss) *gap.Gaps {
	g := gap.None()
	l.Until = engine.Never
	g.Losses.List.Add(key, l, 0)
	return g
}

// withDeletion returns complete Gaps with one loss of markers.
func withDeletion(key string, from, to uint64) *gap.Gaps {
	return withLoss(key, gap.Loss{From: from, To: to, Deleted: true})
}

// withEnd returns complete Gaps with one end.
func withEnd(value, marker byte) *gap.Gaps {
	g := gap.None()
	g.Losses.Ends = gap.Ends{marker, marker - value}
	return g
}
