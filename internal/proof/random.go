package proof

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

// A Generator generates random operations. Most of them succeed, because it takes their arguments
// from the state of a model. The caller runs each operation on that model.
type Generator struct {
	*Model
	Choose func(n int) int // returns a number from 0 to n-1
	Profile
}

// A Profile selects the operations of a generator.
type Profile struct {
	NATS   bool     // only operations and options that NATS servers support
	Skip   []string // operations to omit
	Values int      // values are shorter than this; 0 means defaultValueLimit
	Evict  bool     // three of four configurations evict
}

// defaultValueLimit is the default of Profile.Values.
const defaultValueLimit = 12

// otherBucket is the second bucket of a generator, besides the default bucket.
const otherBucket = "other"

// Random returns a source of choices for a seed.
func Random(seed uint64) func(n int) int { return rand.New(rand.NewPCG(seed, seed)).IntN }

// A choice is an operation with its relative frequency.
type choice struct {
	weight int
	do     string
	nats   bool // NATS servers support it
}

// choices are all operations. Their order determines the sequence of a seed.
var choices = []choice{
	{do: "put", weight: 24, nats: true},
	{do: "create", weight: 8, nats: true},
	{do: "update", weight: 8, nats: true},
	{do: "delete", weight: 7, nats: true},
	{do: "purge", weight: 4, nats: true},
	{do: "revert", weight: 4},
	{do: "apply", weight: 6},
	{do: "purge-deletes", weight: 2, nats: true},
	{do: "get", weight: 8, nats: true},
	{do: "get-revision", weight: 6, nats: true},
	{do: "history", weight: 6, nats: true},
	{do: "keys", weight: 4, nats: true},
	{do: "entries", weight: 4},
	{do: "dump", weight: 4, nats: true},
	{do: "watch", weight: 4, nats: true},
	{do: "read", weight: 16, nats: true},
	{do: "stop", weight: 1, nats: true},
	{do: "status", weight: 2, nats: true},
	{do: "buckets", weight: 1, nats: true},
	{do: "update-bucket", weight: 2, nats: true},
	{do: "create-or-update-bucket", weight: 1, nats: true},
	{do: "create-bucket", weight: 1, nats: true},
	{do: "delete-bucket", weight: 2, nats: true},
	{do: "copy-bucket", weight: 4},
	{do: "sleep", weight: 8},
	{do: "reopen", weight: 2},
}

// writes are the operations that a batch can contain.
var writes = []string{"put", "create", "update", "delete", "purge", "revert"}

// Next returns the next operation. The first one creates the bucket.
func (g *Generator) Next() kvtest.Op {
	if g.buckets[kvtest.DefaultBucket] == nil {
		return g.generate("create-bucket")
	}
	var do []string
	for _, c := range choices {
		if (c.nats || !g.NATS) && !slices.Contains(g.Skip, c.do) {
			do = append(do, slices.Repeat([]string{c.do}, c.weight)...)
		}
	}
	next := pick(g, do...)
	if next == "read" && !g.oneIn(10) && len(g.running()) == 0 {
		next = "watch"
	}
	return g.generate(next)
}

// pick returns a random element.
func pick[T any](g *Generator, of ...T) T { return of[g.Choose(len(of))] }

// oneIn returns true with a probability of 1/n.
func (g *Generator) oneIn(n int) bool { return g.Choose(n) == n-1 }

// generate returns an operation with random arguments and options.
func (g *Generator) generate(do string) kvtest.Op {
	op := kvtest.Op{Do: do}
	switch do {
	case "copy-bucket":
		op.Bucket = otherBucket
	case "create-bucket", "delete-bucket":
		op.Bucket = pick(g, "", "", otherBucket)
	default:
		if g.buckets[otherBucket] != nil && g.oneIn(8) {
			op.Bucket = otherBucket
		}
	}
	for argument := range strings.FieldsSeq(kvtest.Syntax[do]) {
		switch argument {
		case "key":
			op.Key = g.key()
		case "value":
			op.Value = g.value()
		case "revision":
			op.Revision = g.revisionOf(op)
		case "watcher":
			op.Watcher = g.watcherName(do)
		case "patterns":
			op.Patterns = g.patterns(op)
		case "batch":
			op.Batch = g.batch()
		case "for":
			op.For = time.Duration(g.Choose(8)) * time.Second
		case "age":
			op.Age = pick(g, -1, 0, time.Second, 5*time.Second)
		}
	}
	g.setOptions(&op)
	return op
}

// batch returns writes, of which several can have the same key.
func (g *Generator) batch() (batch []kvtest.Op) {
	for range 1 + g.Choose(4) {
		op := g.generate(pick(g, writes...))
		op.Bucket = ""
		batch = append(batch, op)
	}
	return batch
}

// watcherName returns a watcher for an operation. Read and stop usually get a running one.
func (g *Generator) watcherName(do string) string {
	name := pick(g, "v", "w")
	running := g.running()
	if do != "watch" && len(running) > 0 && !g.oneIn(20) {
		name = pick(g, running...)
	}
	return name
}

// running returns the names of the watchers that have not stopped.
func (g *Generator) running() (names []string) {
	for name, w := range g.watchers {
		if w.err == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// key returns one of a few keys, and rarely an invalid one.
func (g *Generator) key() string {
	if g.oneIn(80) {
		return pick(g, "", ".", "a..b", "a b", "*", "a.>", strings.Repeat("k", kv.MaxKeyLength+1))
	}
	return pick(g, "a", "b", "c", "a.b", "a.c", "a.b.c")
}

func (g *Generator) value() string {
	return strings.Repeat(pick(g, "x", "y", "z"), g.Choose(g.valueLimit()))
}

func (g *Generator) valueLimit() int { return cmp.Or(g.Values, defaultValueLimit) }

// revisionOf returns a revision for an operation, usually a kept revision of its key.
func (g *Generator) revisionOf(op kvtest.Op) uint64 {
	b := g.buckets[cmp.Or(op.Bucket, kvtest.DefaultBucket)]
	if b == nil || g.oneIn(6) {
		return uint64(g.Choose(12))
	}
	history := b.keys[op.Key]
	if len(history) == 0 {
		return 0
	}
	if op.Do == "update" && !g.oneIn(8) {
		return history[len(history)-1].number
	}
	return pick(g, history...).number
}

// patterns returns one pattern for a listing, and several for a watch.
func (g *Generator) patterns(op kvtest.Op) (patterns []string) {
	if g.oneIn(40) {
		return []string{pick(g, "", "a..b", "a*", ">.a")}
	}
	patterns = []string{pick(g, ">", "a.>", "*", "a.*", "*.b", "a")}
	if op.Do == "watch" && g.oneIn(4) {
		patterns = append(patterns, pick(g, "b", "c", "a.b.c"))
	}
	return patterns
}

// setOptions sets random options among those that the operation supports.
func (g *Generator) setOptions(op *kvtest.Op) {
	switch op.Do {
	case "create-bucket", "update-bucket", "create-or-update-bucket":
		op.History = pick(g, 0, 1, 2, 3, 5)
		op.MaxValue = pick(g, 0, 0, 0, g.valueLimit()-2)
		op.MaxBytes = pick(g, 0, 0, 0, 5*g.valueLimit())
		op.TTL = pick(g, 0, 0, 5*time.Second)
		op.MarkerTTL = pick(g, 0, 0, 3*time.Second)
		if g.Evict && !g.oneIn(4) {
			g.setEviction(op)
		}
	case "put", "update", "revert":
		if !g.NATS && g.oneIn(8) {
			op.TTL = g.ttl()
		}
	case "create", "purge":
		if g.oneIn(6) {
			op.TTL = g.ttl()
		}
	case "keys", "entries":
		if g.NATS {
			break
		}
		op.After = pick(g, "", "", "a", "a.b")
		op.Limit = pick(g, 0, 0, 1, 2)
		op.Reverse = g.oneIn(4)
	case "watch":
		op.IncludeHistory = g.oneIn(3)
		op.UpdatesOnly = g.oneIn(4)
		op.IgnoreDeletes = g.oneIn(4)
		op.MetaOnly = g.oneIn(8)
		if g.oneIn(4) {
			op.Resume = g.revisionOf(*op)
		}
	}
	if (op.Do == "delete" || op.Do == "purge") && g.oneIn(6) {
		op.Last = g.revisionOf(*op)
	}
	switch op.Do {
	case "get", "get-revision", "history", "entries", "read":
		op.Details = !g.NATS && g.oneIn(3)
	}
}

// setEviction makes a bucket evict. The smallest limit rejects some values and many batches.
func (g *Generator) setEviction(op *kvtest.Op) {
	op.Evict = true
	op.MaxBytes = pick(g, 1, 2, 2, 3, 5) * g.valueLimit()
}

func (g *Generator) ttl() time.Duration { return time.Duration(1+g.Choose(8)) * time.Second }

// MakeTimeIndependent changes an operation so that its answer does not depend on how long the test
// takes.
func MakeTimeIndependent(op *kvtest.Op) {
	const stretch = 100_000 // a second becomes more than a day
	op.TTL *= stretch
	op.MarkerTTL *= stretch
	op.Age = -1 // all markers
	op.Details = false
	for i := range op.Batch {
		MakeTimeIndependent(&op.Batch[i])
	}
}
