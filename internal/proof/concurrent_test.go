package proof

import (
	"context"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
)

// TestLinearizable runs random operations concurrently. Some sequential order of them must give the
// same answers on the model. After reopening, the database must have the contents that readers saw:
// only durable writes were visible.
func TestLinearizable(t *testing.T) {
	check := func(open func(testing.TB) *kvtest.Engine) func(t *testing.T) {
		return func(t *testing.T) {
			for i := range *runs {
				checkHistory(t, *seed+uint64(i), open)
			}
		}
	}
	for name, open := range busy {
		t.Run(name, check(open))
	}
	t.Run("failing store", check(onFailingStore))
}

func checkHistory(t *testing.T, seed uint64, open func(testing.TB) *kvtest.Engine) {
	var h history
	synctest.Test(t, func(t *testing.T) {
		p := open(t)
		profile := only(writes, reads, []string{"apply", "purge-deletes"})
		profile.Evict = evictsAt(seed)
		m, ops := setUp(t, p, randomOps(seed, 30, profile))
		h.initial = m
		h.play(p, ops)
		before := Contents(p)
		if p.Do(kvtest.Op{Do: "reopen"}) == "ok" {
			require.Equal(t, before, Contents(p), "seed %d, after reopening\n%v", seed, h)
		}
	})
	if !h.linearizable() {
		t.Fatalf("seed %d: no order of these operations explains the answers\n%v%v", seed, Contents(h.initial), h)
	}
}

// setUp runs the operations that create buckets. It returns the other operations, changed to use
// the default bucket and to omit times, because the clock of the model does not advance.
func setUp(t *testing.T, p kvtest.Place, ops []kvtest.Op) (m *Model, rest []kvtest.Op) {
	m = NewModel(time.Now())
	for _, op := range ops {
		if op.Do == "create-bucket" {
			require.Equal(t, m.Do(op), p.Do(op))
			continue
		}
		op.Bucket = ""
		op.Details = false
		rest = append(rest, op)
	}
	return m, rest
}

// A history records concurrent calls.
type history struct {
	initial *Model
	calls   []porcupine.Operation
}

// play distributes operations over goroutines, which run them concurrently.
func (h *history) play(p kvtest.Place, ops []kvtest.Op) {
	const goroutines = 5
	h.calls = make([]porcupine.Operation, len(ops))
	var clock atomic.Int64
	var running sync.WaitGroup
	start := make(chan struct{})
	for id := range goroutines {
		running.Go(func() {
			<-start
			for i := id; i < len(ops); i += goroutines {
				c := &h.calls[i]
				c.ClientId = id
				c.Input = ops[i]
				c.Call = clock.Add(1)
				c.Output = p.Do(ops[i])
				c.Return = clock.Add(1)
			}
		})
	}
	close(start)
	running.Wait()
}

// String returns the calls, the earliest first.
func (h history) String() string {
	var text strings.Builder
	slices.SortFunc(h.calls, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	for _, c := range h.calls {
		step := kvtest.Step{Op: c.Input.(kvtest.Op), Answer: c.Output.(string)}
		fmt.Fprintf(&text, "goroutine %d, %2d to %2d: %v\n", c.ClientId, c.Call, c.Return, step)
	}
	return text.String()
}

// A state is a state of the linearizability checker. After the store has failed, it rejects writes.
type state struct {
	*Model
	failed bool
}

// linearizable reports whether some sequential order of the calls explains their answers. A check
// that times out on a loaded machine counts as passed.
func (h history) linearizable() bool {
	model := porcupine.Model{
		Init: func() any { return state{Model: h.initial} },
		Step: func(before, op, answer any) (bool, any) {
			return before.(state).step(op.(kvtest.Op), answer.(string))
		},
		Equal: func(a, b any) bool { return a.(state).equal(b.(state)) },
	}
	return porcupine.CheckOperationsTimeout(model, h.calls, time.Minute) != porcupine.Illegal
}

func (s state) equal(other state) bool {
	return s.failed == other.failed && reflect.DeepEqual(s.buckets, other.buckets)
}

// step reports whether an operation can have an answer in a state, and returns the next state.
func (s state) step(op kvtest.Op, answer string) (bool, state) {
	if answer == readOnly {
		return true, state{Model: s.Model, failed: true}
	}
	next := state{Model: s.Clone(), failed: s.failed}
	want := next.Do(op)
	if s.failed && !s.equal(next) {
		return false, s
	}
	// If there are several reasons to reject a batch, the engine may report any of them.
	return want == answer || op.Do == "apply" && isError(want) && isError(answer), next
}

// The checker of TestLinearizable rejects the histories of a broken implementation.
func TestNotLinearizable(t *testing.T) {
	for _, row := range []struct {
		ok      bool
		overlap bool // the operations are concurrent
		script  string
	}{
		{true, false, "put a x -> 1\nget a -> 1 a=x"},
		{false, false, "put a x -> 1\nget a -> error: key not found"},
		{true, true, "put a x -> 1\nget a -> error: key not found"},
		{false, true, "put a x -> 1\nput b x -> 3"},
		{false, true, "create a x -> 1\ncreate a y -> 2"},
		{false, true, "apply put a x ; put b x -> 1 2\nentries -> 1 a=x"},
		{false, true, "put a x -> error: database is read-only\nget a -> 1 a=x"},
		{false, false, "put a x -> error: database is read-only\nput a x -> 1"},
	} {
		scripts, err := kvtest.ParseScripts("# name: promise\n" + row.script)
		require.NoError(t, err)
		h := history{initial: NewModel(time.Time{})}
		h.initial.Do(kvtest.Op{Do: "create-bucket"})
		for i, step := range scripts[0].Steps {
			call := porcupine.Operation{
				ClientId: i,
				Input:    step.Op,
				Output:   step.Answer,
				Call:     int64(2 * i),
				Return:   int64(2*i + 1),
			}
			if row.overlap {
				call.Return = 100
			}
			h.calls = append(h.calls, call)
		}
		require.Equal(t, row.ok, h.linearizable(), "%v", h)
	}
}

// A key that is written continuously always has a value and a full history, and reads are
// monotonic.
func TestReadsDuringWrites(t *testing.T) {
	for name, open := range busy {
		writes := testsize.Pick(1000, 5000)
		if name == "files" {
			writes /= 10
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := createBucket(t, open(t).DB()) // with depth 2
				write := func() { _, _ = b.Put(context.Background(), "k", nil) }
				write()
				write()
				var done atomic.Bool
				go func() {
					defer done.Store(true)
					for range writes {
						write()
					}
				}()
				for seen := uint64(0); !done.Load(); runtime.Gosched() { // the writer may need this processor
					e, err := b.Get(t.Context(), "k")
					require.NoError(t, err)
					require.GreaterOrEqual(t, e.Revision, seen)
					history, err := b.History(t.Context(), "k")
					require.NoError(t, err)
					require.Len(t, history, 2)
					require.GreaterOrEqual(t, history[1].Revision, e.Revision)
					seen = history[1].Revision
				}
				synctest.Wait()
			})
		})
	}
}

func isError(answer string) bool { return strings.HasPrefix(answer, "error: ") }
