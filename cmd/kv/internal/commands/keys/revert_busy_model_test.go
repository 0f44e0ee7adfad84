package keys

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// A loggedWrite is a revision of bucket B. A marker has the value "".
type loggedWrite struct {
	Key, Value string
	Revision   int
	Headers    map[string][]string
}

func (w loggedWrite) has(name, value string) bool { return slices.Contains(w.Headers[name], value) }

// logOf returns the kept revisions of bucket B.
func logOf(p *clitest.Place) (log []loggedWrite) {
	require.NoError(p.T, json.Unmarshal([]byte(p.KV("history", "B", "--json").Out), &log))
	return log
}

// inBusyPlaces runs a test for each seed, in the places that accept concurrent writers.
func inBusyPlaces(t *testing.T, seeds int, test func(p *clitest.Place, seed uint64)) {
	for name, newPlace := range map[string]func(*testing.T) *clitest.Place{
		"beside a service": func(t *testing.T) *clitest.Place {
			s := clitest.StartService(t)
			return &clitest.Place{T: t, Dir: s.Dir, Flags: []string{"--dir", s.Dir}}
		},
		"server": func(t *testing.T) *clitest.Place {
			p := clitest.NewServer(t)
			p.Step("add B --history 5")
			return p
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range seeds {
				t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { test(newPlace(t), uint64(seed)) })
			}
		})
	}
}

// keepWriting calls write in a loop, until the returned function is called.
func keepWriting(t *testing.T, write func(n int)) (stop func()) {
	var isStopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for n := 0; !isStopped.Load(); n++ {
			write(n)
		}
	})
	stop = func() {
		isStopped.Store(true)
		writer.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// runAdvice runs the undo that a rollback has printed. It reports false if there is none.
func runAdvice(t *testing.T, said string) bool {
	_, undo, isAdvised := strings.Cut(said, "To undo that: kv ")
	if isAdvised {
		clitest.Succeeded(t, clitest.RunWith(t, append(clitest.Words(undo), "--force"), ""))
	}
	return isAdvised
}

func TestAdvisedUndoChangesNoWriteOfAContinuousWriter(t *testing.T) {
	t.Parallel()
	inBusyPlaces(t, testsize.Pick(2, 20), func(p *clitest.Place, seed uint64) {
		t, hasEnd := p.T, seed%2 == 0
		const items = 30
		p.Step("edit B --history 64")
		loadKeys(p, "item.", items, "good")
		loadKeys(p, "item.", items, "bad")
		random := rand.New(rand.NewPCG(seed, 2))
		stop := keepWriting(t, func(n int) {
			key := fmt.Sprint("order.", n)
			if hasEnd && n < 60 && random.IntN(3) == 0 { // such a write defeats a rollback without an end
				key = fmt.Sprint("item.", random.IntN(items))
			}
			assert.Zero(t, p.Try("put", "B", key, fmt.Sprint("paid", n)).Status)
		})
		words := []string{"revert", "B", "--at", fmt.Sprint(items), "--header", "Step: repair", "--force"}
		if hasEnd {
			words = append(words, "--until", fmt.Sprint(2*items))
		}
		said := p.KV(words...).Err
		isAdvised := runAdvice(t, said)
		stop()
		if !isAdvised {
			require.NotNil(t, p.Conn, "in a directory, the writes are consecutive: %s", said)
			require.Contains(t, said, "No short command undoes only that")
			return
		}
		histories := map[string][]loggedWrite{}
		for _, w := range logOf(p) {
			histories[w.Key] = append(histories[w.Key], w)
		}
		isOfCommand := func(w loggedWrite) bool { return w.has("Step", "repair") }
		for _, history := range histories {
			repair := slices.IndexFunc(history, isOfCommand)
			if repair < 0 {
				continue
			}
			// A write of the undo has the header too. If it changed another key, nothing would undo
			// it.
			if hasEnd {
				require.Equal(t, "bad", history[repair-1].Value, "%v after %s", history, said)
			}
			require.Greater(t, len(history), repair+1, "the repair is not undone: %v after %s", history, said)
			if next := history[repair+1]; isOfCommand(next) {
				require.Equal(t, history[repair-1].Value, next.Value)
			}
			require.False(t, slices.ContainsFunc(history[repair+2:], isOfCommand), "a later write is undone: %v after %s", history, said)
		}
	})
}
