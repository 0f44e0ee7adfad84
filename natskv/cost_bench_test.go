package natskv_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// BenchmarkCost measures the calls that take many patterns, ranges or keys, in memory. Each job has
// n items in a bucket of n keys. Its cost follows the job if ns/item is about the same for both
// sizes, apart from cache misses and a logarithm.
func BenchmarkCost(b *testing.B) {
	for _, job := range costJobs() {
		for _, order := range []string{"sorted", "random"} {
			for _, n := range []int{2000, 20_000} {
				b.Run(fmt.Sprintf("%s/%s/n=%d", job.name, order, n), func(b *testing.B) {
					for b.Loop() {
						b.StopTimer()
						c := newCostRun(b, n, order == "random")
						b.StartTimer()
						job.run(c)
						b.StopTimer()
						require.NoError(b, c.db.Close())
						b.StartTimer()
					}
					b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/item")
				})
			}
		}
	}
}

type costJob struct {
	name string
	run  func(*costRun)
}

// costKey is the shape of the keys. In a shape, # stands for the number of an item.
const costKey = "a.#.#.#"

func costJobs() []costJob {
	jobs := []costJob{
		{"Apply", (*costRun).overwrite},
		{"Load", (*costRun).load},
		{"Export", func(c *costRun) { c.check(c.bucket.Export(c.ctx, io.Discard)) }},
		{"Copy", (*costRun).copyAndResume},
		{"Pages", (*costRun).pages},
		{"Between", (*costRun).between},
		{"ChangesSince", (*costRun).changesSince},
		{"RevertAll", (*costRun).revertAll},
		{"EraseOldest", (*costRun).eraseOldest},
		{"PurgeDeletes", (*costRun).purgeDeletes},
		{"Observe", (*costRun).observe},
		{"StopUnread", (*costRun).stopUnread},
		{"Resume", (*costRun).resume},
		{"RemovalBacklog", (*costRun).removalBacklog},
	}
	with := func(name string, run func(*costRun, string), shapes ...string) {
		for _, shape := range shapes {
			jobs = append(jobs, costJob{name + "(" + shape + ")", func(c *costRun) { run(c, shape) }})
		}
	}
	// A call with one pattern takes a step for each token that a wildcard stands for, up to its last
	// fixed token. So there the number comes before the wildcards that stand for it.
	single := []string{costKey, "*.#.#.#", "*.#.>", "a.#.>", "a.#.*.#", "a.#.#.*"}
	all := append([]string{"a.*.#.#", "*.*.*.#"}, single...)
	with("Entries", (*costRun).entries, single...)
	with("Erase", (*costRun).erase, single...)
	with("Copies", (*costRun).copies, single...)
	with("Watchers", (*costRun).watchers, all...)
	with("WatchFiltered", (*costRun).watchFiltered, all...)
	with("natskv.WatchFiltered", (*costRun).natsWatchFiltered, all...)
	with("natskv.ListKeysFiltered", (*costRun).natsListKeysFiltered, all...)
	return jobs
}

// A costRun is one run of a job, on a bucket that has a key for each item and has been listed.
type costRun struct {
	b      *testing.B
	ctx    context.Context
	db     *kv.DB
	bucket *kv.Bucket
	items  []string // their numbers, in the order of the job
	keys   []string
}

func newCostRun(b *testing.B, n int, random bool) *costRun {
	c := &costRun{b: b, ctx: b.Context(), db: kv.New()}
	for i := range n {
		c.items = append(c.items, fmt.Sprintf("%06d", i))
	}
	if random {
		rand.New(rand.NewPCG(1, 2)).Shuffle(n, func(i, j int) { c.items[i], c.items[j] = c.items[j], c.items[i] })
	}
	c.keys = c.each(costKey)
	var err error
	c.bucket, err = c.db.CreateBucket(c.ctx, kv.Config{Bucket: "B", History: 2})
	c.check(err)
	c.overwrite()
	c.list(">", kv.Limit(1))
	return c
}

// each returns a shape for each item.
func (c *costRun) each(shape string) (texts []string) {
	for _, item := range c.items {
		texts = append(texts, strings.ReplaceAll(shape, "#", item))
	}
	return texts
}

// check is require.NoError without its cost.
func (c *costRun) check(err error) {
	if err != nil {
		c.b.Fatal(err)
	}
}

func (c *costRun) checked(_ any, err error) { c.check(err) }

func (c *costRun) expect(want, got int) {
	if got != want {
		c.b.Fatalf("expected %d, got %d", want, got)
	}
}

func (c *costRun) newest() uint64 {
	status, err := c.bucket.Status(c.ctx)
	c.check(err)
	return status.Newest
}

func (c *costRun) list(pattern string, opts ...kv.ListOption) (n int, last string) {
	for e, err := range c.bucket.Entries(c.ctx, pattern, opts...) {
		c.check(err)
		n++
		last = e.Key
	}
	return n, last
}

func (c *costRun) watch(pattern string, opts ...kv.WatchOption) *kv.Watcher {
	w, err := c.bucket.Watch(c.ctx, pattern, opts...)
	c.check(err)
	return w
}

// drain reads the events that a watcher has, and returns how many of them have a key.
func (c *costRun) drain(w *kv.Watcher) (n int) {
	for {
		e, ok, err := w.Poll()
		c.check(err)
		if !ok {
			return n
		}
		if !e.CaughtUp {
			n++
		}
	}
}

// stopAll stops one thing for each item, in the order of their numbers.
func (c *costRun) stopAll(stops []func()) {
	byItem := map[string]func(){}
	for i, item := range c.items {
		byItem[item] = stops[i]
	}
	for _, item := range slices.Sorted(slices.Values(c.items)) {
		byItem[item]()
	}
}

func (c *costRun) overwrite() {
	value := fmt.Append(nil, c.newest())
	var ops []kv.Op
	for _, key := range c.keys {
		ops = append(ops, kv.PutOp(key, value))
	}
	c.checked(c.bucket.Apply(c.ctx, ops...))
}

func (c *costRun) load() {
	pairs := func(yield func(string, []byte) bool) {
		for _, key := range c.keys {
			if !yield(key, []byte("new")) {
				return
			}
		}
	}
	c.checked(c.bucket.Load(c.ctx, pairs, kv.OnlyChanges()))
}

func (c *costRun) newCopy(pattern string) *kv.Copy {
	return c.bucket.Copy(pattern, func(kv.Entry) error { return nil }, func(string) error { return nil })
}

func (c *costRun) copyAndResume() {
	first, second := c.newCopy("a.*.*.*"), c.newCopy("a.*.*.*")
	c.check(first.Update(c.ctx))
	second.Resume(first.Position(), slices.Values(c.keys))
	c.overwrite()
	c.check(second.Update(c.ctx))
}

func (c *costRun) copies(shape string) {
	var copies []*kv.Copy
	for _, pattern := range c.each(shape) {
		copies = append(copies, c.newCopy(pattern))
	}
	for range 2 {
		c.overwrite()
		for _, view := range copies {
			c.check(view.Update(c.ctx))
		}
	}
}

func (c *costRun) pages() {
	after := ""
	for range c.keys {
		_, after = c.list("*.*.*.*", kv.Reverse(), kv.After(after), kv.Limit(1))
	}
}

func (c *costRun) between() {
	for _, key := range c.keys {
		for _, err := range c.bucket.Keys(c.ctx, ">", kv.Between(key, key+"0")) {
			c.check(err)
		}
		n, _ := c.list("*.>", kv.Prefix(key))
		c.expect(1, n)
	}
}

func (c *costRun) entries(shape string) {
	for _, pattern := range c.each(shape) {
		n, _ := c.list(pattern)
		c.expect(1, n)
	}
}

func (c *costRun) changesSince() {
	for _, key := range c.keys {
		revision, err := c.bucket.PutString(c.ctx, key, "new")
		c.check(err)
		changes, err := c.bucket.ChangesSince(c.ctx, ">", revision-1)
		c.check(err)
		c.expect(1, len(changes))
	}
}

func (c *costRun) revertAll() {
	before := c.newest()
	c.overwrite()
	c.checked(c.bucket.RevertAll(c.ctx, "*.*.>", before))
}

func (c *costRun) erase(shape string) {
	for _, pattern := range c.each(shape) {
		n, err := c.bucket.Erase(c.ctx, pattern, math.MaxUint64)
		c.check(err)
		c.expect(1, n)
	}
}

func (c *costRun) eraseOldest() {
	for i := range c.keys {
		n, err := c.bucket.Erase(c.ctx, ">", uint64(i+1))
		c.check(err)
		c.expect(1, n)
	}
}

func (c *costRun) purgeDeletes() {
	for _, key := range c.keys {
		c.checked(c.bucket.Delete(c.ctx, key))
		c.check(c.bucket.PurgeDeletes(c.ctx, 0))
	}
}

func (c *costRun) observe() {
	var stops []func()
	for range c.items {
		stop, err := c.bucket.Observe(func(kv.Entry, uint64) {})
		c.check(err)
		stops = append(stops, stop)
	}
	c.checked(c.bucket.Put(c.ctx, "key", nil))
	c.stopAll(stops)
}

func (c *costRun) stopUnread() {
	c.overwrite()
	c.overwrite()
	var stops []func()
	for range c.items {
		stops = append(stops, c.watch("b.>").Stop)
	}
	c.checked(c.bucket.Erase(c.ctx, ">", math.MaxUint64))
	c.stopAll(stops)
}

func (c *costRun) resume() {
	for _, key := range c.keys {
		revision, err := c.bucket.Put(c.ctx, key, nil)
		c.check(err)
		w := c.watch("a.>", kv.ResumeAfter(revision-1))
		c.expect(1, c.drain(w))
		w.Stop()
	}
}

// removalBacklog reads a watcher half as fast as keys are erased.
func (c *costRun) removalBacklog() {
	w := c.watch(">", kv.UpdatesOnly())
	for i, key := range c.keys {
		c.checked(c.bucket.Erase(c.ctx, key, math.MaxUint64))
		if i%2 == 0 {
			c.checked(w.Next(c.ctx))
		}
	}
	c.expect(len(c.keys)/2, c.drain(w))
}

func (c *costRun) watchers(shape string) {
	var watchers []*kv.Watcher
	for _, pattern := range c.each(shape) {
		watchers = append(watchers, c.watch(pattern, kv.UpdatesOnly()))
	}
	c.overwrite()
	var stops []func()
	for _, w := range watchers {
		c.expect(1, c.drain(w))
		stops = append(stops, w.Stop)
	}
	c.stopAll(stops)
}

func (c *costRun) watchFiltered(shape string) {
	w, err := c.bucket.WatchFiltered(c.ctx, c.each(shape))
	c.check(err)
	c.expect(len(c.keys), c.drain(w))
	c.overwrite()
	c.expect(len(c.keys), c.drain(w))
	w.Stop()
}

func (c *costRun) natsWatchFiltered(shape string) {
	bucket, err := natskv.New(c.db).KeyValue(c.ctx, "B")
	c.check(err)
	w, err := bucket.WatchFiltered(c.ctx, c.each(shape))
	c.check(err)
	n := 0
	for <-w.Updates() != nil {
		n++
	}
	c.expect(len(c.keys), n)
	c.check(w.Stop())
}

func (c *costRun) natsListKeysFiltered(shape string) {
	bucket, err := natskv.New(c.db).KeyValue(c.ctx, "B")
	c.check(err)
	lister, err := bucket.ListKeysFiltered(c.ctx, c.each(shape)...)
	c.check(err)
	n := 0
	for range lister.Keys() {
		n++
	}
	c.expect(len(c.keys), n)
}
