package kvtest_test

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

func TestMemory(t *testing.T) {
	kvtest.Run(t, func(testing.TB) kvtest.Place { return kvtest.NewEngine(kv.New()) })
}

// A replay is a place that gives the answers of its script, so that it does not depend on the clock.
// If the script sleeps, its first two attempts fail, as they could on a loaded machine.
type replay struct {
	attempt int // from 1
	sleeps  bool

	mu      sync.Mutex
	answers []string // those that remain
}

// Skip skips no script. It is how the place learns its script.
func (p *replay) Skip(s kvtest.Script) bool {
	for _, step := range s.Steps {
		p.sleeps = p.sleeps || step.Op.Do == "sleep"
		if step.Times == 0 {
			p.answers = append(p.answers, step.Answer)
			continue
		}
		for answer := range strings.SplitSeq(step.Answer, " | ") { // such as "1 | 9x error: key exists"
			count, repeated, found := strings.Cut(answer, "x ")
			if n, err := strconv.Atoi(count); found && err == nil {
				p.answers = append(p.answers, slices.Repeat([]string{repeated}, n)...)
			} else {
				p.answers = append(p.answers, answer)
			}
		}
	}
	return false
}

func (p *replay) Do(kvtest.Op) string {
	if p.sleeps && p.attempt < 3 {
		return "too late"
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	answer := p.answers[0]
	p.answers = p.answers[1:]
	return answer
}

func TestRunInRealTimeRetriesScriptsThatSleep(t *testing.T) {
	var mu sync.Mutex
	places := map[string][]*replay{}   // by subtest
	t.Run("spec", func(t *testing.T) { // returns after its parallel subtests
		kvtest.RunInRealTime(t, func(t testing.TB) kvtest.Place {
			assert.False(t, kvtest.Settle(), "the script runs in a bubble")
			mu.Lock()
			defer mu.Unlock()
			p := &replay{attempt: len(places[t.Name()]) + 1}
			places[t.Name()] = append(places[t.Name()], p)
			return p
		})
	})
	scripts := 0
	for _, file := range kvtest.Specification() {
		scripts += len(file)
	}
	require.Len(t, places, scripts)
	for name, attempts := range places {
		last, want := attempts[len(attempts)-1], 1
		if last.sleeps {
			want = 3
		}
		assert.Len(t, attempts, want, name)
		assert.Empty(t, last.answers, name)
	}
}

// Record replaces the answers. It keeps all of them if the place does not have an operation.
func TestRecord(t *testing.T) {
	for text, want := range map[string]string{
		"# a: A.\ncreate-bucket -> wrong\nput k v -> wrong\n":   "# a: A.\ncreate-bucket -> ok\nput k v -> 1\n",
		"# a: A.\ncreate-bucket -> ok\nput k \"a -> b\" -> 2\n": "# a: A.\ncreate-bucket -> ok\nput k \"a -> b\" -> 1\n",
		"# a: A.\ncreate-bucket -> wrong\nreopen 0s -> wrong\n": "# a: A.\ncreate-bucket -> wrong\nreopen 0s -> wrong\n",
		"# a: A.\ncreate-bucket -> wrong\n2x stop w -> wrong\n": "# a: A.\ncreate-bucket -> wrong\n2x stop w -> wrong\n",
	} {
		scripts, err := kvtest.ParseScripts(text)
		require.NoError(t, err)
		scripts[0].Record(kvtest.NewEngine(kv.New()))
		assert.Equal(t, want, scripts[0].String())
	}
}
