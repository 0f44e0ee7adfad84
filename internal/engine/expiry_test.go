package engine

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/rule"
	"github.com/revkv/kv/store"
)

// delayTimer keeps the timer from firing for the present deadlines, as on a busy machine.
func delayTimer(e *Engine) {
	e.lock()
	defer e.unlock()
	e.expiry.alarm.timer.Stop()
}

func TestCreateOfAnExpiredKeyBehindABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		commit(t, e, manyPuts("k", maxBatch, time.Second)...)
		put(t, e, "a", time.Second)
		delayTimer(e)
		time.Sleep(time.Second)

		_, err := e.Commit(t.Context(), []Write{{Op: store.Put, Key: "a", If: rule.IfAbsent}})
		require.NoError(t, err)
	})
}

// A marker after the write would purge the new value.
func TestLimitMarkerPrecedesTheNextWriteOfItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 2, MarkerTTL: time.Hour})
		put(t, e, "a", time.Second)
		delayTimer(e)
		time.Sleep(time.Second)

		require.EqualValues(t, 3, put(t, e, "a", 0))
		require.Equal(t, store.Purge, e.History("a")[0].Op)
	})
}

func TestReadsInMemoryFindALimitMarkerBeforeTheTimer(t *testing.T) {
	for name, newest := range map[string]func(*Engine) *Version{
		"Newest": func(e *Engine) *Version { return e.Newest("a") },
		"SettledNewest": func(e *Engine) *Version {
			v, _ := e.SettledNewest(context.Background(), "a")
			return v
		},
		"History": func(e *Engine) *Version {
			history := e.History("a")
			if len(history) == 0 {
				return nil
			}
			return history[0]
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 1, MarkerTTL: time.Hour})
			put(t, e, "a", time.Second)
			delayTimer(e)
			time.Sleep(time.Second)
			require.Equal(t, rule.Revision{Number: 2, Op: store.Purge}, newest(e).ForRule(), name)
		})
	}
}

func TestCountsInMemoryOmitABacklogOfExpiredKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		commit(t, e, manyPuts("k", 3*maxBatch, time.Second)...)
		delayTimer(e)
		time.Sleep(time.Second)

		counts, _, _, _ := e.Counts()
		require.Zero(t, counts)
	})
}

func TestLargeWriteGetsTheSpaceOfExpiredValuesBehindABacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 2 * maxGroup
		e, _ := durable(Config{Depth: 1, MaxBytes: limit}) // not started: only writes expire anything
		commit(t, e, manyPuts("k", maxBatch, time.Second)...)
		expiring := putOfSize("old", limit/4)
		expiring.TTL = time.Second
		commit(t, e, expiring)
		time.Sleep(time.Second)

		_, err := e.Commit(t.Context(), []Write{putOfSize("new", limit-limit/4)})
		require.NoError(t, err)
	})
}

// slowAppends makes each append take a second.
func slowAppends(log *hookedLog) {
	log.hook = func([]store.Record, []uint64) error {
		time.Sleep(time.Second)
		return nil
	}
}

// Another batch of keys expires during each append.
func TestStartLeavesLaterDeadlinesToTheTimer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, log := durable(Config{Depth: 1})
		commit(t, e, manyPuts("a", maxBatch, time.Second)...)
		commit(t, e, manyPuts("b", maxBatch, 2*time.Second)...)
		slowAppends(log)
		time.Sleep(time.Second)

		began := time.Now()
		e.Start()
		require.Equal(t, time.Second, time.Since(began))
		require.NoError(t, e.Close(errClosed))
	})
}

func TestWritesProceedWhileConfigureDropsManyVersions(t *testing.T) {
	for name, c := range map[string]struct {
		ttl time.Duration
		Config
	}{
		"expiry":   {time.Second, Config{Depth: 2}},
		"depth":    {0, Config{Depth: 1}},
		"eviction": {0, Config{Depth: 2, MaxBytes: 100, Evict: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			e, log := durable(Config{Depth: 2})
			commit(t, e, manyPuts("k", 4*maxBatch, c.ttl)...)
			commit(t, e, manyPuts("k", 4*maxBatch, c.ttl)...)
			log.hook = func(_ []store.Record, trim []uint64) error {
				assert.LessOrEqual(t, len(trim), 2*maxBatch, name)
				time.Sleep(time.Second)
				return nil
			}
			time.Sleep(time.Second)
			configured := make(chan error)
			go func() { configured <- e.Configure(t.Context(), c.Config, func() error { return nil }, func() {}) }()
			synctest.Wait()

			began := time.Now()
			put(t, e, "a", 0)
			assert.LessOrEqual(t, time.Since(began), 3*time.Second, name)
			require.NoError(t, <-configured)
		})
	}
}

func TestFailedAppendOfTombstonesIsRetriedAfterAPause(t *testing.T) {
	for _, keys := range []int{1, 3 * maxBatch} { // with a backlog, the next deadline has passed
		synctest.Test(t, func(t *testing.T) {
			const failures = 3
			e, log := durable(Config{Depth: 1})
			commit(t, e, manyPuts("k", keys, time.Second)...)
			var attempts []time.Time
			trimmed := 0
			log.hook = func(_ []store.Record, trim []uint64) error {
				attempts = append(attempts, time.Now())
				assert.LessOrEqual(t, len(trim), maxBatch, "failures must not make the append grow")
				if len(attempts) <= failures {
					return errors.New("no space")
				}
				trimmed += len(trim)
				return nil
			}
			e.Start()
			time.Sleep(time.Minute)

			require.NoError(t, e.Close(errClosed))
			require.Equal(t, keys, trimmed)
			require.Equal(t, failures*retryPause, attempts[failures].Sub(attempts[0]))
		})
	}
}

func TestTimerStopsWithTheLastDeadline(t *testing.T) {
	for name, remove := range map[string]func(*testing.T, *Engine){
		"write": func(t *testing.T, e *Engine) { put(t, e, "a", 0) },
		"erase": func(t *testing.T, e *Engine) { erase(t, e, "a", 1) },
		"close": func(t *testing.T, e *Engine) { require.NoError(t, e.Close(errClosed)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 1})
			put(t, e, "a", time.Minute)
			remove(t, e)
			time.Sleep(time.Hour)
			e.mu.Lock()
			defer e.mu.Unlock()
			require.Zero(t, e.expiry.alarm.ran, name)
		})
	}
}

// The watcher has received the value without a deadline.
func TestWatcherIsToldOfAnExpiryByANewTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := inMemory(Config{Depth: 1})
		put(t, e, "a", 0)
		w := follow(t, e, WatchOptions{}, ">")
		require.Equal(t, []string{"a 1"}, unreadEvents(t, w))
		configure(t, e, Config{Depth: 1, TTL: time.Second})
		time.Sleep(time.Minute)
		require.Equal(t, []string{"a gone"}, unreadEvents(t, w))
	})
}

// The watcher has read only the permanent first value, and a failed log cannot append a limit marker.
func TestFailedEngineTellsWatchersOfAnExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, log := durable(Config{Depth: 1, MarkerTTL: time.Hour})
		e.storage.health = &sick{}
		e.Start()
		put(t, e, "a", 0)
		w := follow(t, e, WatchOptions{}, ">")
		require.Equal(t, []string{"a 1"}, unreadEvents(t, w))
		put(t, e, "a", time.Second)
		log.hook = func([]store.Record, []uint64) error { return store.ErrFailed }
		_, err := e.Commit(t.Context(), []Write{{Op: store.Put, Key: "b"}})
		require.ErrorIs(t, err, store.ErrFailed)

		time.Sleep(time.Minute)
		require.Equal(t, []string{"a gone"}, unreadEvents(t, w))
	})
}

// A follower at revision 1 has seen only the first of two values of a key.
func TestExpiryInvalidatesOnlyPositionsThatCannotForeseeIt(t *testing.T) {
	for name, c := range map[string]struct {
		first, second, markerTTL time.Duration
		canResume                bool
	}{
		"renewed":      {first: time.Second, second: time.Minute, canResume: true},
		"shortened":    {first: time.Hour, second: time.Minute},
		"permanent":    {second: time.Minute},
		"limit marker": {second: time.Minute, markerTTL: time.Hour, canResume: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := inMemory(Config{Depth: 1, MarkerTTL: c.markerTTL})
			seen := put(t, e, "a", c.first)
			put(t, e, "a", c.second)
			synctest.Sleep(2 * time.Minute)
			require.Equal(t, c.canResume, e.Floor() <= seen, name)
		})
	}
}
