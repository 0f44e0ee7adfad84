package watch_test

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/natskv"
)

var (
	runs = flag.Int("runs", testsize.Pick(4, 10), "how many random runs TestRandomWatchers makes")
	seed = flag.Uint64("seed", 0, "the seed of the first random run")
)

// Watchers begin, are read, lag and end while keys are written and the bucket is replaced. Each gets
// what its bucket had at one moment, one nil entry, and all later writes in order. One that lags may
// skip superseded revisions.
func TestRandomWatchers(t *testing.T) {
	count := *runs
	if testing.Short() {
		count = min(count, testsize.Pick(3, 10))
	}
	for i := range count {
		t.Run(fmt.Sprint(*seed+uint64(i)), func(t *testing.T) {
			inBubbles(t, func(t *testing.T, db *kv.DB) { watchAtRandom(t, db, *seed+uint64(i)) })
		})
	}
}

func watchAtRandom(t *testing.T, db *kv.DB, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	w := &world{db: db, depth: uint8(1 + random.IntN(3)), bursts: random.IntN(4) == 0}
	w.renew(t)
	b, err := natskv.New(db).KeyValue(t.Context(), "B")
	require.NoError(t, err)
	var writers, readers sync.WaitGroup
	for i := range uint64(2) {
		writers.Go(func() { w.write(t, rand.New(rand.NewPCG(seed, 1+i))) })
	}
	seen := make([][]*reading, 8)
	for i := range seen {
		readers.Go(func() {
			random := rand.New(rand.NewPCG(seed, 100+uint64(i)))
			for range 6 {
				if r := w.read(t, b, random); r != nil {
					seen[i] = append(seen[i], r)
				}
			}
		})
	}
	writers.Wait()
	if random.IntN(2) == 0 {
		assert.NoError(t, db.Close())
	}
	readers.Wait()
	synctest.Wait()
	if st, err := b.Status(t.Context()); err == nil {
		assert.Zero(t, st.(*jetstream.KeyValueBucketStatus).StreamInfo().State.Consumers)
	}
	for _, r := range slices.Concat(seen...) {
		if difference := w.check(r); difference != "" {
			got := r.got
			r.got = nil
			t.Fatalf("%+v\ngot %d: %v\n%s", *r, len(got), got[:min(len(got), 20)], difference)
		}
	}
}

// A world is a bucket and what was written to it.
type world struct {
	db     *kv.DB
	depth  uint8
	bursts bool // watchers lag

	mu    sync.RWMutex // locked to replace the bucket
	lives []*life
}

// A life is that of a bucket until it is deleted.
type life struct {
	*kv.Bucket
	mu     sync.Mutex
	writes []event // the first one has revision 1
}

// renew replaces the bucket by an empty one.
func (w *world) renew(t *testing.T) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.lives) > 0 {
		assert.NoError(t, w.db.DeleteBucket(t.Context(), "B"))
	}
	b, err := w.db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: w.depth})
	assert.NoError(t, err)
	w.lives = append(w.lives, &life{Bucket: b})
}

// now returns the number of the bucket, and its newest revision.
func (w *world) now() (life int, revision uint64) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	life = len(w.lives) - 1
	st, err := w.lives[life].Status(context.Background())
	if err != nil { // the database is closed, and everything written
		return life, uint64(len(w.lives[life].writes))
	}
	return life, st.Newest
}

var randomKeys = []string{"a.x", "a.y", "b.x", "b.y", "c"}

func (w *world) write(t *testing.T, random *rand.Rand) {
	for range 200 {
		switch n := random.IntN(100); {
		case n == 0:
			w.renew(t)
		case n < 3 && w.bursts:
			w.apply(t, random, 5000)
		case n < 30:
			time.Sleep(time.Duration(random.IntN(3)))
		default:
			w.apply(t, random, 1+random.IntN(3)*random.IntN(10))
		}
	}
}

// apply makes n random writes.
func (w *world) apply(t *testing.T, random *rand.Rand, n int) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	l := w.lives[len(w.lives)-1]
	for range n {
		e := event{key: randomKeys[random.IntN(len(randomKeys))]}
		var err error
		switch random.IntN(8) {
		case 0:
			e.operation = jetstream.KeyValueDelete
			e.revision, err = l.Delete(t.Context(), e.key)
		case 1:
			e.operation = jetstream.KeyValuePurge
			e.revision, err = l.Purge(t.Context(), e.key)
		default:
			e.value = fmt.Sprint(random.Uint32())
			e.revision, err = l.PutString(t.Context(), e.key, e.value)
		}
		if !assert.NoError(t, err) {
			return
		}
		l.mu.Lock()
		l.writes = append(l.writes, make([]event, max(0, int(e.revision)-len(l.writes)))...)
		l.writes[e.revision-1] = e
		l.mu.Unlock()
	}
}

// A reading is what a watcher has delivered.
type reading struct {
	keys                                                 *regexp.Regexp
	ignoreDeletes, metaOnly, includeHistory, updatesOnly bool
	resume                                               uint64
	lives                                                [2]int    // the bucket before and after the call of Watch
	revisions                                            [2]uint64 // its newest revision
	got                                                  []event
	idleLife                                             int // everything up to here was delivered
	idleRevision                                         uint64
}

var randomPatterns = []struct{ patterns, keys string }{
	{"", "."}, {">", "."}, {"a.*", "a"}, {"a.x b.*", "a.x|b"}, {"b.* a.x", "a.x|b"},
}

// read reads a watcher for a while.
func (w *world) read(t *testing.T, b jetstream.KeyValue, random *rand.Rand) *reading {
	chance := func() bool { return random.IntN(4) == 0 }
	pattern := randomPatterns[random.IntN(len(randomPatterns))]
	r := &reading{keys: regexp.MustCompile(pattern.keys), ignoreDeletes: chance(), metaOnly: chance(), includeHistory: chance(), idleLife: -1}
	r.updatesOnly = !r.includeHistory && chance()
	r.lives[0], r.revisions[0] = w.now()
	if chance() {
		r.resume = uint64(random.IntN(int(r.revisions[0]) + 20))
	}
	opts := []jetstream.WatchOpt{jetstream.ResumeFromRevision(r.resume)}
	for _, o := range []struct {
		set bool
		opt jetstream.WatchOpt
	}{
		{r.ignoreDeletes, jetstream.IgnoreDeletes()}, {r.metaOnly, jetstream.MetaOnly()},
		{r.includeHistory, jetstream.IncludeHistory()}, {r.updatesOnly, jetstream.UpdatesOnly()},
	} {
		if o.set {
			opts = append(opts, o.opt)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	watcher, err := b.WatchFiltered(ctx, strings.Fields(pattern.patterns), opts...)
	if err != nil { // there is no bucket at the moment
		return nil
	}
	r.lives[1], r.revisions[1] = w.now()
	for range random.IntN(10) {
		time.Sleep(time.Duration(random.IntN(20)))
		for range random.IntN(1000) {
			if !r.next(w, watcher) {
				break
			}
		}
	}
	if chance() {
		cancel()
	} else {
		_ = watcher.Stop()
	}
	for e := range watcher.Updates() {
		r.add(e)
	}
	return r
}

// next reads an entry. It returns false if there is none.
func (r *reading) next(w *world, watcher jetstream.KeyWatcher) bool {
	life, revision := w.now()
	select {
	case e, open := <-watcher.Updates():
		if open {
			r.add(e)
		}
		return open
	case <-time.After(1): // every goroutine waits
		r.idleLife, r.idleRevision = life, revision
		return false
	}
}

func (r *reading) add(e jetstream.KeyValueEntry) {
	if e == nil {
		r.got = append(r.got, event{})
		return
	}
	r.got = append(r.got, event{e.Revision(), e.Key(), string(e.Value()), e.Operation()})
	for i := range e.Value() {
		e.Value()[i]++ // it belongs to the reader
	}
}

// An event is an entry. The nil entry has no revision.
type event struct {
	revision   uint64
	key, value string
	operation  jetstream.KeyValueOp
}

// check returns how a reading differs from all that are possible, or nothing.
func (w *world) check(r *reading) (difference string) {
	difference = "The watcher did not end with its bucket."
	for i := max(r.lives[0], r.idleLife); i <= r.lives[1]; i++ {
		first, last := uint64(0), uint64(len(w.lives[i].writes))
		if i == r.lives[0] {
			first = r.revisions[0]
		}
		if i == r.lives[1] {
			last = r.revisions[1]
		}
		for begin := first; begin <= last; begin++ {
			for state := begin; state <= last && (state == begin || r.updatesOnly); state++ {
				want := r.expect(w, i, begin, state)
				if w.bursts {
					difference = r.compareNewest(i, want, r.expect(w, i, begin, 0))
				} else {
					difference = r.compare(i, want)
				}
				if difference == "" {
					return ""
				}
			}
		}
	}
	return difference
}

// expect returns what a watcher delivers that began at a revision, if its initial entries are from
// the same or a later one.
func (r *reading) expect(w *world, life int, begin, state uint64) (events []event) {
	after, all := uint64(0), r.includeHistory || r.updatesOnly || r.resume > 0
	switch {
	case r.resume > 0:
		after = r.resume - 1
	case r.updatesOnly:
		after = begin
	}
	writes := w.lives[life].writes
	add := func(e event) {
		if r.metaOnly {
			e.value = ""
		}
		if e.revision > after && (!r.ignoreDeletes || e.operation == jetstream.KeyValuePut) && r.keys.MatchString(e.key) {
			events = append(events, e)
		}
	}
	kept := map[string][]event{}
	for _, e := range writes[:state] {
		if e.operation == jetstream.KeyValuePurge {
			kept[e.key] = nil
		}
		kept[e.key] = append(kept[e.key], e)
		kept[e.key] = kept[e.key][max(0, len(kept[e.key])-int(w.depth)):]
	}
	var initial []event
	for _, history := range kept {
		if !all {
			history = history[len(history)-1:]
		}
		initial = append(initial, history...)
	}
	slices.SortFunc(initial, func(a, b event) int { return cmp.Compare(a.revision, b.revision) })
	for _, e := range initial {
		add(e)
	}
	if !r.updatesOnly {
		events = append(events, event{})
	}
	for _, e := range writes[state:] {
		add(e)
	}
	return events
}

// isDue reports whether the watcher must have delivered an event of a bucket.
func (r *reading) isDue(life int, e event) bool {
	return life == r.idleLife && e.revision <= r.idleRevision
}

// compare returns how a reading differs from what a watcher delivers that does not lag.
func (r *reading) compare(life int, want []event) string {
	for i, e := range want {
		switch {
		case i < len(r.got) && r.got[i] != e:
			return fmt.Sprintf("entry %d is %v instead of %v", i, r.got[i], e)
		case i >= len(r.got) && r.isDue(life, e):
			return fmt.Sprintf("entry %d is missing: %v", i, e)
		case i >= len(r.got):
			return ""
		}
	}
	if len(r.got) > len(want) {
		return fmt.Sprintf("there are too many entries: %v", r.got[len(want):])
	}
	return ""
}

// compareNewest is compare for a watcher that can lag: it skips revisions, but not the newest one of
// a key, and may deliver later ones before the nil entry. all are the writes that it may deliver.
func (r *reading) compareNewest(life int, want, all []event) string {
	got, last, caughtUp := map[string]uint64{}, uint64(0), false
	for _, e := range r.got {
		i, found := slices.BinarySearchFunc(all, e.revision, func(e event, revision uint64) int { return cmp.Compare(e.revision, revision) })
		switch {
		case e.revision == 0 && (caughtUp || r.updatesOnly):
			return "there is another nil entry"
		case e.revision == 0:
			caughtUp = true
			for _, e := range want[:slices.Index(want, event{})] {
				if got[e.key] < e.revision && !r.ignoreDeletes {
					return fmt.Sprintf("an initial entry is missing: %v", e)
				}
			}
		case e.revision <= last || !found || all[i] != e:
			return fmt.Sprintf("%v is wrong after revision %d", e, last)
		default:
			got[e.key], last = e.revision, e.revision
		}
	}
	if r.isDue(life, event{}) && !caughtUp && !r.updatesOnly {
		return "the nil entry is missing"
	}
	for _, e := range all {
		if r.isDue(life, e) && e.revision > got[e.key] && !r.ignoreDeletes {
			return fmt.Sprintf("a newer entry is missing: %v", e)
		}
	}
	return ""
}
