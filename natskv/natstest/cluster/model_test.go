package cluster

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/proof"
	"github.com/revkv/kv/kvtest"
)

var runs = flag.Int("runs", 20, "how many random runs are compared with the model")

const operationsPerRun = 150

// Expiry and history are tested in separate runs, because a TTL removes a key's history on a cluster.
func TestModel(t *testing.T) {
	t.Parallel()
	for i := range uint64(*runs) {
		seed := *seed + i
		adapt := withoutExpiry
		if seed%2 == 1 {
			adapt = withoutHistory
		}
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { compareWithModel(t, inBubble(t, isCached(int(seed))), seed, adapt) })
		})
	}
}

func TestModelOnThreeServers(t *testing.T) {
	t.Parallel()
	if !*long {
		t.Skip("needs -long")
	}
	const slowdown = 20 // relative to a bubble
	c := startNetwork(t, 3)
	for i := range uint64(max(1, *runs/slowdown)) {
		seed := *seed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { compareWithModel(t, c.emptyPlace(t, isCached(int(seed))), seed, withoutExpiry) })
	}
}

func withoutExpiry(op *kvtest.Op) {
	op.TTL, op.For = 0, 0
	op.Age *= 3600
}

func withoutHistory(op *kvtest.Op) { op.History = 0 }

// adapted returns an operation without the features whose differences the specification records.
func adapted(op kvtest.Op, adapt func(*kvtest.Op)) kvtest.Op {
	op.MaxBytes, op.MarkerTTL = 0, 0
	op.Details = false // times come from the server
	adapt(&op)
	op.Batch = slices.Clone(op.Batch)
	for i := range op.Batch {
		op.Batch[i] = adapted(op.Batch[i], adapt)
	}
	return op
}

// mayBeRefused reports whether a batch purges a key after another write of it.
func mayBeRefused(op kvtest.Op) bool {
	written := map[string]bool{}
	for _, write := range op.Batch {
		if write.Do == "purge" && written[write.Key] {
			return true
		}
		written[write.Key] = true
	}
	return false
}

// answered is a place with one answer.
type answered string

func (a answered) Do(kvtest.Op) string { return string(a) }

func compareWithModel(t *testing.T, p *kvtest.Engine, seed uint64, adapt func(*kvtest.Op)) {
	g := proof.Generator{
		Model: proof.NewModel(p.Start), Choose: proof.Random(seed),
		Skip: []string{"copy-bucket"}, // a restore needs files, which have no fake clock
	}
	var script strings.Builder
	for range operationsPerRun {
		op := adapted(g.Next(), adapt)
		got := p.Do(op)
		fmt.Fprintln(&script, kvtest.Step{Op: op, Answer: got})
		if got == kvtest.Unsupported && mayBeRefused(op) {
			continue
		}
		_, want, _, agrees := proof.Compare(g.Model, answered(got), []kvtest.Op{op})
		require.True(t, agrees, "%sthe model answers:\n%s", &script, want)
	}
}
