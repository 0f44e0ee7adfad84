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

// A Generator makes random operations. Most of them succeed, because it looks at a model that
// executes them too.
type Generator struct {
	*Model
	Choose func(n int) int // returns a number from 0 to n-1
	Profile
}

// A Profile says which operations a generator makes.
type Profile struct {
	NATS   bool     // only what NATS servers have
	Skip   []string // operations that are left out
	Values int      // values are shorter than this; 0 means 12
}

// Random returns a source of choices for a seed.
func Random(seed uint64) func(n int) int { return rand.New(rand.NewPCG(seed, seed)).IntN }

// A choice is an operation with its relative frequency.
type choice struct {
	weight int
	do     string
	nats   bool
}

var choices = []choice{
	{24, "put", true}, {8, "create", true}, {8, "update", true}, {7, "delete", true}, {4, "purge", true},
	{4, "revert", false}, {6, "apply", false}, {2, "purge-deletes", true},
	{8, "get", true}, {6, "get-revision", true}, {6, "history", true}, {4, "keys", true}, {4, "entries", false}, {4, "dump", true},
	{4, "watch", true}, {16, "read", true}, {1, "stop", true}, {2, "status", true}, {1, "buckets", true},
	{2, "update-bucket", true}, {1, "create-or-update-bucket", true}, {1, "create-bucket", true}, {2, "delete-bucket", true},
	{4, "copy-bucket", false}, {8, "sleep", false}, {2, "reopen", false},
}

// writes are the operations that apply can have.
var writes = []string{"put", "create", "update", "delete", "purge", "revert"}

// Next returns the next operation. The first one creates the bucket.
func (g *Generator) Next() kvtest.Op {
	if g.buckets[kvtest.DefaultBucket] == nil {
		return g.make("create-bucket")
	}
	var do []string
	for _, c := range choices {
		if (c.nats || !g.NATS) && !slices.Contains(g.Skip, c.do) {
			do = append(do, slices.Repeat([]string{c.do}, c.weight)...)
		}
	}
	next := pick(g, do...)
	if next == "read" && !g.once(10) && len(g.running()) == 0 {
		next = "watch"
	}
	return g.make(next)
}

func pick[T any](g *Generator, of ...T) T { return of[g.Choose(len(of))] }

// once reports true once in n times.
func (g *Generator) once(n int) bool { return g.Choose(n) == n-1 }

// make returns an operation with random arguments.
func (g *Generator) make(do string) kvtest.Op {
	op := kvtest.Op{Do: do}
	switch do {
	case "copy-bucket":
		op.Bucket = "other"
	case "create-bucket", "delete-bucket":
		op.Bucket = pick(g, "", "", "other")
	default:
		if g.buckets["other"] != nil && g.once(8) {
			op.Bucket = "other"
		}
	}
	for _, argument := range strings.Fields(kvtest.Syntax[do]) {
		switch argument {
		case "key":
			op.Key = g.key()
		case "value":
			op.Value = g.value()
		case "revision":
			op.Revision = g.revisionOf(op)
		case "watcher":
			op.Watcher = pick(g, "v", "w")
			if running := g.running(); do != "watch" && len(running) > 0 && !g.once(20) {
				op.Watcher = pick(g, running...)
			}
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
	g.options(&op)
	return op
}

// batch returns writes, of which several can have the same key.
func (g *Generator) batch() (batch []kvtest.Op) {
	for range 1 + g.Choose(4) {
		op := g.make(pick(g, writes...))
		op.Bucket = ""
		batch = append(batch, op)
	}
	return batch
}

// running returns the names of the watchers that have not ended.
func (g *Generator) running() (names []string) {
	for name, w := range g.watchers {
		if w.err == nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func (g *Generator) key() string {
	if g.once(80) {
		return pick(g, "", ".", "a..b", "a b", "*", "a.>", strings.Repeat("k", kv.MaxKeyLength+1))
	}
	return pick(g, "a", "b", "c", "a.b", "a.c", "a.b.c")
}

func (g *Generator) value() string {
	return strings.Repeat(pick(g, "x", "y", "z"), g.Choose(g.longest()))
}

func (g *Generator) longest() int { return cmp.Or(g.Values, 12) }

// revisionOf returns a revision for an operation, in most cases one that fits its key.
func (g *Generator) revisionOf(op kvtest.Op) uint64 {
	b := g.buckets[cmp.Or(op.Bucket, kvtest.DefaultBucket)]
	if b == nil || g.once(6) {
		return uint64(g.Choose(12))
	}
	history := b.keys[op.Key]
	if len(history) == 0 {
		return 0
	}
	if op.Do == "update" && !g.once(8) {
		return history[len(history)-1].number
	}
	return pick(g, history...).number
}

// patterns returns one pattern for a listing, and several for a watch.
func (g *Generator) patterns(op kvtest.Op) (patterns []string) {
	if g.once(40) {
		return []string{pick(g, "", "a..b", "a*", ">.a")}
	}
	patterns = []string{pick(g, ">", "a.>", "*", "a.*", "*.b", "a")}
	if op.Do == "watch" && g.once(4) {
		patterns = append(patterns, pick(g, "b", "c", "a.b.c"))
	}
	return patterns
}

// options sets random options that an operation has.
func (g *Generator) options(op *kvtest.Op) {
	switch op.Do {
	case "create-bucket", "update-bucket", "create-or-update-bucket":
		op.History = pick(g, 0, 1, 2, 3, 5)
		op.MaxValue = pick(g, 0, 0, 0, g.longest()-2)
		op.MaxBytes = pick(g, 0, 0, 0, 5*g.longest())
		op.TTL = pick(g, 0, 0, 5*time.Second)
		op.MarkerTTL = pick(g, 0, 0, 3*time.Second)
	case "put", "update", "revert":
		if !g.NATS && g.once(8) {
			op.TTL = g.ttl()
		}
	case "create", "purge":
		if g.once(6) {
			op.TTL = g.ttl()
		}
	case "keys", "entries":
		if g.NATS {
			break
		}
		op.After = pick(g, "", "", "a", "a.b")
		op.Limit = pick(g, 0, 0, 1, 2)
		op.Reverse = g.once(4)
	case "watch":
		op.IncludeHistory, op.UpdatesOnly, op.IgnoreDeletes, op.MetaOnly = g.once(3), g.once(4), g.once(4), g.once(8)
		if g.once(4) {
			op.Resume = g.revisionOf(*op)
		}
	}
	if (op.Do == "delete" || op.Do == "purge") && g.once(6) {
		op.Last = g.revisionOf(*op)
	}
	switch op.Do {
	case "get", "get-revision", "history", "entries", "read":
		op.Details = !g.NATS && g.once(3)
	}
}

func (g *Generator) ttl() time.Duration { return time.Duration(1+g.Choose(8)) * time.Second }
