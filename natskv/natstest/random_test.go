package natstest

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/proof"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natsplace"
)

var (
	runs = flag.Int("runs", testsize.Pick(16, 50), "how many random runs TestRandom makes")
	seed = flag.Uint64("seed", 0, "the seed of the first random run")
)

// ways are the ways to a database.
var ways = []func(testing.TB) jetstream.KeyValueManager{
	func(testing.TB) jetstream.KeyValueManager { return natskv.New(kv.New()) },
	func(t testing.TB) jetstream.KeyValueManager { return overConnection(t) },
}

// TestRandom plays random operations on natskv and on a server and compares the answers. Every
// other run goes over a connection.
func TestRandom(t *testing.T) {
	for i := range *runs {
		seed := *seed + uint64(i)
		open := ways[seed%2]
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			ops := random(seed, 200)
			if difference := compare(t, open, ops); difference != "" {
				proof.Shrink(ops, func(ops []kvtest.Op) bool {
					shorter := compare(t, open, ops)
					difference = cmp.Or(shorter, difference) // it may not come again
					return shorter != ""
				})
				t.Fatal(difference)
			}
		})
	}
}

func random(seed uint64, n int) (ops []kvtest.Op) {
	g := proof.Generator{Model: proof.NewModel(time.Time{}), Choose: proof.Random(seed), NATS: true}
	for len(ops) < n {
		if op := g.Next(); adapt(&op) {
			g.Do(op)
			ops = append(ops, op)
		}
	}
	return ops
}

// adapt changes an operation so that it does not concern what natskv does differently on purpose.
// It returns false if that is not possible.
func adapt(op *kvtest.Op) bool {
	op.TTL, op.MarkerTTL, op.Age = op.TTL*3600, op.MarkerTTL*3600, op.Age*3600 // nothing expires during the test
	op.MaxValue *= 6                                                           // headers count
	op.MaxBytes = 0
	gluedWildcard := len(op.Patterns) > 0 && op.Patterns[0] == "a*"
	return !gluedWildcard && len(op.Key) <= kv.MaxKeyLength
}

// compare returns the operations up to the first different answer, or nothing. The answers of a server can depend on the
// order of its goroutines, so a few servers get the operations, and one must give all answers of natskv. natskv has one
// try: if it is wrong by chance, the test fails.
func compare(t *testing.T, open func(testing.TB) jetstream.KeyValueManager, ops []kvtest.Op) (difference string) {
	var answers []string
	synctest.Test(t, func(t *testing.T) {
		p := natsplace.New(t, open(t))
		for _, op := range ops {
			answers = append(answers, p.Do(op))
		}
	})
	for range 3 {
		if difference = askServer(t, ops, answers); difference == "" {
			break
		}
	}
	return difference
}

// askServer returns the operations up to the first one that a new server answers differently, or nothing.
func askServer(t *testing.T, ops []kvtest.Op, answers []string) (difference string) {
	synctest.Test(t, func(t *testing.T) {
		var text strings.Builder
		p := newServerPlace(t)
		for i, op := range ops {
			if answers[i] == kvtest.ErrorAnswer(kv.ErrBucketDeleted) {
				continue // a server does not say that
			}
			fmt.Fprintln(&text, kvtest.Step{Op: op, Answer: answers[i]})
			if got := p.Do(op); got != answers[i] {
				difference = fmt.Sprintf("%sserver:\n%v\n", &text, kvtest.Step{Op: op, Answer: got})
				return
			}
		}
	})
	return difference
}
