package watch_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/watch"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
)

// TestRandom follows random changes with watchers that have random options. The bucket also changes
// during Next. Each event must be one of the writes, and a watcher that has no further event must have
// delivered the state of the bucket.
func TestRandom(t *testing.T) {
	for seed := range testsize.Scale[uint64](100, 400, 20_000) {
		synctest.Test(t, func(t *testing.T) {
			p := &player{t: t, Rand: rand.New(rand.NewPCG(seed, 0))}
			defer func() {
				if t.Failed() {
					t.Logf("seed %d:\n%s", seed, strings.Join(p.steps, "\n"))
				}
			}()
			p.play()
		})
	}
}

var (
	randomKeys     = []string{"a.a", "a.b", "b.b"}
	randomPatterns = [][]string{{">"}, {">"}, {"a.*"}, {"*.b"}, {"a.*", "*.b"}}
)

// A player changes a bucket, and reads from its followers.
type player struct {
	*rand.Rand
	t         *testing.T
	engine    *engine.Engine
	ttls      []time.Duration // from which each write picks one
	removes   bool            // keys are erased or evicted
	writes    []write         // of the revisions from 1 on
	followers []*follower
	steps     []string
}

type write struct {
	engine.Write
	expires time.Time // zero for never
}

func (w write) hasExpired() bool { return !w.expires.IsZero() && !w.expires.After(time.Now()) }

// A follower is a watcher with what it has delivered.
type follower struct {
	*watch.Watcher
	name      string
	first     uint64            // it need not know the keys whose newest revision is older
	began     uint64            // the published revision when the watcher began
	last      uint64            // the revision of the last event
	delivered map[uint64]bool   // by revision
	values    map[string]uint64 // the revision of each key that has a value
	owed      map[string]bool   // keys that must precede the event for having caught up
	caughtUp  bool
	waiting   bool // its last call of Next found nothing
	skipsOld  bool // its snapshot was replaced by a newer one without history
}

func pick[T any](p *player, choices ...T) T { return choices[p.IntN(len(choices))] }

func (p *player) oneIn(n int) bool { return p.IntN(n) == 0 }

func (p *player) note(format string, args ...any) {
	p.steps = append(p.steps, fmt.Sprintf(format, args...))
}

func (p *player) play() {
	p.ttls = pick(p, []time.Duration{0}, []time.Duration{2 * time.Second}, []time.Duration{0, time.Second, 3 * time.Second})
	p.removes = p.oneIn(2)
	config := engine.Config{Depth: 1 + p.IntN(3)}
	if p.removes && p.oneIn(3) {
		config.MaxBytes = 25 // two values
		config.Evict = true
	}
	p.engine = pick(p, inMemory, onDisk)(config)
	for range 60 {
		switch n := p.IntN(10); {
		case n < 5:
			p.change()
		case n < 6 || len(p.followers) == 0:
			p.watch()
		case n < 9:
			p.next(pick(p, p.followers...))
		default:
			p.resume(pick(p, p.followers...))
		}
	}
	for _, f := range p.followers {
		for p.next(f) {
		}
	}
	require.NoError(p.t, p.engine.Close(errClosed))
}

// change writes or removes keys, lets time pass, or takes the snapshots from the watchers.
func (p *player) change() {
	switch n := p.IntN(12); {
	case n < 2:
		p.note("a second passes")
		synctest.Sleep(time.Second)
	case n == 2:
		p.note("purge deletes")
		require.NoError(p.t, p.engine.PurgeDeletes(p.t.Context(), math.MaxInt64))
	case n == 3 && p.removes:
		key := pick(p, randomKeys...)
		p.note("erase %s", key)
		_, err := p.engine.Erase(p.t.Context(), patternsOf(p.t, key).Patterns[0], math.MaxUint64)
		require.NoError(p.t, err)
	case n == 4 && len(p.followers) > 0 && p.oneIn(2):
		p.note("idle views are closed")
		for _, f := range p.followers {
			f.skipsOld = f.skipsOld || f.Snapshot() != nil && !f.History
		}
		p.followers[0].CloseIdleViews()
	default:
		p.write()
	}
	for _, f := range p.followers {
		for key := range f.owed {
			if p.valueOf(key) == 0 {
				delete(f.owed, key)
			}
		}
	}
}

func (p *player) write() {
	var batch []engine.Write
	for range pick(p, 1, 1, 2) {
		w := write{Op: pick(p, store.Put, store.Put, store.Delete), Key: pick(p, randomKeys...), TTL: pick(p, p.ttls...)}
		if slices.ContainsFunc(batch, func(other engine.Write) bool { return other.Key == w.Key }) {
			continue
		}
		if w.Op == store.Put {
			w.Value = fmt.Append(nil, "value ", len(p.writes)+1)
		}
		if w.TTL > 0 {
			w.expires = time.Now().Add(w.TTL)
		}
		p.writes = append(p.writes, w)
		p.note("%d: %v %s, TTL %v", len(p.writes), w.Op, w.Key, w.TTL)
		batch = append(batch, w.Write)
	}
	_, err := p.engine.Commit(p.t.Context(), batch)
	require.NoError(p.t, err)
}

// valueOf returns the revision of the value of a key, or 0.
func (p *player) valueOf(key string) uint64 {
	if v := p.engine.Newest(key); v != nil && v.Op == store.Put {
		return v.Revision
	}
	return 0
}

// historyOf returns the revisions of a key that the bucket has, in ascending order.
func (p *player) historyOf(key string) (revisions []uint64) {
	for _, v := range p.engine.History(key) {
		revisions = append(revisions, v.Revision)
	}
	return revisions
}

// watch adds a follower.
func (p *player) watch() {
	o := watch.Options{
		Patterns:      patternsOf(p.t, pick(p, randomPatterns...)...),
		History:       p.oneIn(3),
		UpdatesOnly:   p.oneIn(6),
		IgnoreDeletes: p.oneIn(6),
		Fresh:         p.oneIn(6),
		Log:           p.oneIn(6),
		NoValues:      p.oneIn(6),
		Limit:         pick(p, 0, 0, 1000),
	}
	if p.oneIn(5) {
		o.Patterns = o.Patterns.Within(pick(p, "", "a.b"), pick(p, "", "b"))
	}
	f := &follower{name: fmt.Sprint("watcher ", len(p.followers)), values: map[string]uint64{}}
	switch {
	case p.oneIn(4):
		o.From = 1 + p.Uint64N(p.engine.Published()+3)
		f.first = o.From
	case o.UpdatesOnly:
		f.first = p.engine.Published() + 1
	}
	require.NoError(p.t, p.start(f, o))
	p.followers = append(p.followers, f)
}

// resume continues a follower with a new watcher after its last event, if that position is valid.
func (p *player) resume(f *follower) {
	if f.last == 0 {
		return
	}
	o := f.Options
	o.Seen = f.last
	o.From = f.last + 1
	f.Close(errClosed)
	if err := p.start(f, o); !errors.Is(err, engine.ErrPositionLost) {
		require.NoError(p.t, err)
	}
}

// start gives a follower a new watcher.
func (p *player) start(f *follower, o watch.Options) error {
	p.note("%s: %+v", f.name, o)
	w, err := p.engine.Watch(p.t.Context(), engine.WatchOptions{Options: o})
	if err != nil {
		return err
	}
	w.Interrupt(func(string) {
		if p.oneIn(8) {
			p.change()
		}
	})
	*f = follower{Watcher: w, name: f.name, first: f.first, last: f.last, values: f.values, began: p.engine.Published()}
	f.delivered = map[uint64]bool{}
	f.owed = map[string]bool{}
	initial := 0
	for _, key := range randomKeys {
		history := slices.DeleteFunc(p.historyOf(key), func(r uint64) bool { return r < max(o.From, f.first) })
		if !o.Patterns.Match(key) || len(history) == 0 {
			continue
		}
		f.owed[key] = p.valueOf(key) != 0
		if !o.History {
			history = history[:1]
		}
		initial += len(history)
	}
	if p.oneIn(2) {
		expired := 0 // the keys that a resumed watcher may count too
		if o.From > 1 && !o.IgnoreDeletes && !o.Log {
			expired = len(randomKeys)
		}
		require.GreaterOrEqual(p.t, w.Remaining(), initial)
		require.LessOrEqual(p.t, w.Remaining(), initial+expired)
	}
	return nil
}

// next reads from a follower, and reports whether there was an event.
func (p *player) next(f *follower) bool {
	if f.Err() != nil { // its position is lost, or it has a limit and has lost its snapshot
		return false
	}
	asleep := f.waiting && (f.IsIdle() || len(f.Wake()) == 0)
	steps := len(p.steps)
	e, ok, err := f.Next()
	require.NoError(p.t, err)
	if ok && steps == len(p.steps) { // nothing has changed during Next
		require.False(p.t, asleep, "%s was not woken", f.name)
		p.checkNewer(e)
	}
	f.waiting = !ok
	switch {
	case !ok:
		p.checkState(f)
	case e.Version == nil:
		p.note("%s has caught up", f.name)
		require.False(p.t, f.caughtUp || f.UpdatesOnly)
		for key, owed := range f.owed {
			require.False(p.t, owed, "%s is missing", key)
		}
		f.caughtUp = true
	default:
		p.note("%s gets %d: %v %s, gone: %t", f.name, e.Revision, e.Op, e.Key, e.Gone)
		p.checkEvent(f, e)
		f.last = e.Revision
		f.delivered[e.Revision] = true
		delete(f.owed, e.Key)
		delete(f.values, e.Key)
		if e.Op == store.Put {
			f.values[e.Key] = e.Revision
		}
		clear(e.Value) // the caller owns it
	}
	return ok
}

// checkNewer checks the count of newer revisions in the event of a revision that is kept.
func (p *player) checkNewer(e watch.Event) {
	if e.Version == nil || e.Gone {
		return
	}
	history := p.historyOf(e.Key)
	if i := slices.Index(history, e.Revision); i >= 0 {
		require.Equal(p.t, len(history)-1-i, e.Newer)
	}
}

func (p *player) checkEvent(f *follower, e watch.Event) {
	require.True(p.t, f.Patterns.Match(e.Key))
	require.False(p.t, f.IgnoreDeletes && e.Op != store.Put)
	if e.Gone {
		require.True(p.t, p.removes || len(p.ttls) > 1, "each key has ended as announced")
		require.False(p.t, f.Log)
		require.Equal(p.t, store.Purge, e.Op)
		require.GreaterOrEqual(p.t, e.Revision, f.last)
		return
	}
	require.Greater(p.t, e.Revision, f.last)
	require.GreaterOrEqual(p.t, e.Revision, f.first)
	want := p.writes[e.Revision-1]
	if f.NoValues {
		want.Value = nil
	}
	require.Equal(p.t, fmt.Sprint(want.Op, want.Key, want.Value), fmt.Sprint(e.Op, e.Key, e.Value))
}

// checkState checks a follower that has no further event.
func (p *player) checkState(f *follower) {
	if f.Err() != nil {
		return
	}
	require.True(p.t, f.IsIdle() && (f.caughtUp || f.UpdatesOnly), f.name)
	if f.Limit == 0 {
		require.GreaterOrEqual(p.t, f.Position(), p.engine.Published(), f.name)
	}
	for len(f.Wake()) > 0 {
		<-f.Wake()
	}
	for _, key := range randomKeys {
		got, want := f.values[key], p.valueOf(key)
		if got != 0 && p.writes[got-1].hasExpired() {
			got = 0
		}
		learnsOfIt := want >= max(f.first, 1) || want == 0 && !f.IgnoreDeletes && !f.Log
		if f.Patterns.Match(key) && learnsOfIt {
			require.Equal(p.t, want, got, "%s, key %s", f.name, key)
		}
	}
	for revision := max(f.began+1, f.first); revision <= p.engine.Published(); revision++ {
		w := p.writes[revision-1]
		wanted := f.Patterns.Match(w.Key) && !w.hasExpired() && (w.Op == store.Put || !f.IgnoreDeletes)
		// A snapshot omits the history of a key whose newest version in it has expired.
		hidden := slices.ContainsFunc(p.writes[revision:], func(later write) bool { return later.Key == w.Key && later.hasExpired() })
		if wanted && (f.Limit > 0 || !f.skipsOld && !hidden && slices.Contains(p.historyOf(w.Key), revision)) {
			require.True(p.t, f.delivered[revision], "%s has skipped revision %d", f.name, revision)
		}
	}
}

func patternsOf(t testing.TB, texts ...string) subject.Set {
	var patterns []subject.Pattern
	for _, text := range texts {
		p, reason := subject.Parse(text)
		require.Empty(t, reason)
		patterns = append(patterns, p)
	}
	set, _, _, _ := subject.NewSet(patterns)
	return set
}
