package proof

import (
	"flag"
	"fmt"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var (
	runs = flag.Int("runs", testsize.Pick(10, 100), "how many random runs each test makes; more also sample more disk calls")
	seed = flag.Uint64("seed", 0, "the seed of the first random run")
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		*runs = min(*runs, 30)
	}
	os.Exit(m.Run())
}

// TestRandom runs random operations and compares every answer with the model.
func TestRandom(t *testing.T) {
	subjects := map[string]struct {
		profile Profile
		open    opener
	}{
		"memory": {
			profile: Profile{Skip: []string{"reopen"}},
			open:    func(t testing.TB) kvtest.Place { return inMemory(t) },
		},
		"files": {
			// Wait for the limit markers of keys that expired while the database was closed.
			open: func(t testing.TB) kvtest.Place { return onDiskThen(t, crashfs.New(), synctest.Wait) },
		},
	}
	for name, subject := range subjects {
		t.Run(name, func(t *testing.T) {
			for i := range *runs {
				seed := *seed + uint64(i)
				requireLikeModel(t, seed, subject.open, randomOps(seed, 200, subject.profile))
			}
		})
	}
}

// randomOps returns the first n operations of a seed.
func randomOps(seed uint64, n int, profile Profile) (ops []kvtest.Op) {
	g := Generator{Model: NewModel(time.Time{}), Choose: Random(seed), Profile: profile}
	for range n {
		op := g.Next()
		g.Do(op)
		ops = append(ops, op)
	}
	return ops
}

// An opener returns a new, empty implementation.
type opener func(testing.TB) kvtest.Place

// requireLikeModel runs operations on an implementation and on the model. If they disagree, it
// fails with a minimized script.
func requireLikeModel(t *testing.T, seed uint64, open opener, ops []kvtest.Op) {
	t.Helper()
	fails := func(ops []kvtest.Op) (failed bool) {
		synctest.Test(t, func(t *testing.T) {
			_, _, _, ok := Compare(NewModel(time.Now()), open(t), ops)
			failed = !ok
		})
		return failed
	}
	if fails(ops) {
		t.Fatalf("seed %d:\n%s", seed, describeFailure(t, open, Shrink(ops, fails)))
	}
}

// describeFailure returns the steps up to the first disagreement with the model, and both answers.
func describeFailure(t *testing.T, open opener, ops []kvtest.Op) (text string) {
	synctest.Test(t, func(t *testing.T) {
		m := NewModel(time.Now())
		i, want, got, _ := Compare(m.Clone(), open(t), ops)
		for _, op := range ops[:i] {
			text += fmt.Sprintln(kvtest.Step{Op: op, Answer: m.Do(op)})
		}
		text += fmt.Sprintf("want:\n%v\n", kvtest.Step{Op: ops[i], Answer: want})
		text += fmt.Sprintf("got:\n%v\n", kvtest.Step{Op: ops[i], Answer: got})
	})
	return text
}
