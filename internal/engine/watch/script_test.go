package watch_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/index"
	"github.com/revkv/kv/internal/engine/watch"
	"github.com/revkv/kv/store"
)

// TestScripts has the exact events for cases that TestRandom rarely meets, or in which it accepts
// several results. See [script.step] for the steps.
func TestScripts(t *testing.T) {
	for name, c := range map[string]struct {
		options watch.Options
		steps   string
	}{
		"no event for an expiry that the last value has announced": {
			steps: "put a; put a 1s; watch; next 2 a, caught up; sleep; next nothing"},
		"no event for an expired key that was never delivered": {
			steps: "put a; put b; put a 1s; watch; next 2 b; sleep; next caught up"},
		"no event for an expired value that has a successor": {
			steps: "keep-expired-history; put a; watch; next 1 a, caught up; put a 1s; put a; sleep; next 3 a"},
		"a key expires early while the snapshot reads it": {watch.Options{From: 2},
			"put a; put a 1s; watch; after-deadline sleep; next 2 a gone"},
		"a new key is erased while the log reads it": {
			steps: "watch; next caught up; put a; after-value erase a; next 0 a gone, nothing"},
		"a resumed snapshot has a marker that was removed since": {watch.Options{From: 2},
			"put a; delete a; watch; purge-deletes; next 2 a deleted, caught up"},
		"a removed marker keeps its headers": {
			steps: "put a; watch; next 1 a, caught up; delete a; purge-deletes; next 2 a deleted by test"},
		"a search by key begins after the position": {watch.Options{From: 2},
			"put a; put b; put-others; watch a b; next 2 b, caught up"},
		"a caller that was fresh needs markers in its second snapshot": {watch.Options{Fresh: true},
			"put a; put b; watch; next 1 a; delete a; delete b; idle; idle; next 3 a deleted by test"},
		"a watcher that is read keeps its snapshot": {watch.Options{Limit: 1},
			"put a; put b; watch; idle; next 1 a; idle; next 2 b, caught up"},
		"a removal does not count towards the limit": {watch.Options{Limit: 1},
			"put a; watch; next 1 a, caught up; erase a; put b; next 1 a gone, 2 b"},
		"two patterns queue an event once": {watch.Options{Limit: 1},
			"watch a.* *.a; next caught up; put a.a; next 1 a.a; erase a.a; next 1 a.a gone, nothing"},
		"revisions before the first one do not count towards the limit": {watch.Options{Limit: 1, From: 3},
			"watch; next caught up; put a; put a; put a; next 3 a"},
		"a queue reports that a key has expired early, although it exists again": {watch.Options{Limit: 5},
			"put a; watch; next 1 a, caught up; put a 1s; sleep; put a 1s; next 1 a gone, 3 a"},
		"a queue catches up right after the last renewal of an initial key": {watch.Options{Limit: 5},
			"put a 1s; watch; put b; put a 2s; sleep; next 2 b; put a; sleep; next 4 a; put b; next caught up"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := script{t: t, engine: inMemory(engine.Config{Depth: 1}), options: c.options}
				for step := range strings.SplitSeq(c.steps, "; ") {
					s.step(step)
				}
			})
		})
	}
}

// A script changes a bucket, and reads from one watcher.
type script struct {
	t       *testing.T
	engine  *engine.Engine
	options watch.Options
	watcher *watch.Watcher
}

func (s *script) step(step string) {
	verb, rest, _ := strings.Cut(step, " ")
	var err error
	switch verb {
	case "keep-expired-history": // comes first, and switches to an engine with history and without an expiry timer
		s.engine = onDisk(engine.Config{Depth: 3})
	case "put": // a key, with an optional TTL
		key, text, _ := strings.Cut(rest, " ")
		ttl, _ := time.ParseDuration(text)
		put(s.t, s.engine, key, ttl)
	case "put-others":
		for range 2 * index.ReadAhead {
			put(s.t, s.engine, "other.key", 0)
		}
	case "delete":
		var r store.Record
		r.SetHeaders(map[string][]string{"By": {"test"}})
		_, err = s.engine.Commit(s.t.Context(), []engine.Write{{Op: store.Delete, Flags: store.HasHeaders, Key: rest, Value: r.Value}})
	case "erase":
		_, err = s.engine.Erase(s.t.Context(), patternsOf(s.t, rest).Patterns[0], math.MaxUint64)
	case "purge-deletes":
		err = s.engine.PurgeDeletes(s.t.Context(), math.MaxInt64)
	case "sleep":
		synctest.Sleep(time.Second)
	case "watch": // some patterns, or all keys
		s.options.Patterns = patternsOf(s.t, strings.Fields(rest)...)
		s.watcher, err = s.engine.Watch(s.t.Context(), engine.WatchOptions{Options: s.options})
	case "idle":
		s.watcher.CheckIdleViews()
	case "after-deadline", "after-value": // a step within Next, when it has checked a deadline or read a value
		s.interrupt(verb, rest)
	case "next": // the expected events
		for want := range strings.SplitSeq(rest, ", ") {
			require.Equal(s.t, want, s.next(), step)
		}
	default:
		s.t.Fatal("unknown step: ", step)
	}
	require.NoError(s.t, err, step)
}

// interrupt takes a step when the watcher first reaches a point.
func (s *script) interrupt(point, step string) {
	s.watcher.Interrupt(func(reached string) {
		if reached == point {
			point = ""
			s.step(step)
		}
	})
}

func (s *script) next() string {
	require.NoError(s.t, s.watcher.Err())
	e, ok, err := s.watcher.Next()
	require.NoError(s.t, err)
	switch {
	case !ok:
		return "nothing"
	case e.Version == nil:
		return caughtUp
	case e.Gone:
		return fmt.Sprint(e.Revision, " ", e.Key, " gone")
	case e.Op == store.Put:
		return fmt.Sprint(e.Revision, " ", e.Key)
	case strings.Contains(string(e.Value), "test"):
		return fmt.Sprint(e.Revision, " ", e.Key, " deleted by test")
	default:
		return fmt.Sprint(e.Revision, " ", e.Key, " deleted")
	}
}
