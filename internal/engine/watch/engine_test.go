package watch_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/follow"
	"github.com/revkv/kv/internal/engine/index"
	"github.com/revkv/kv/internal/engine/watch"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/memstore"
	"github.com/revkv/kv/store/storetest"
)

// These tests have a real engine as the source of the watchers.

type healthy struct{}

func (healthy) Err() error           { return nil }
func (healthy) Fail(err error) error { return err }

var errClosed = errors.New("closed")

func inMemory(c engine.Config) *engine.Engine {
	s := new(engine.Engine)
	s.Init(&memstore.Log{}, c, healthy{})
	s.Start()
	return s
}

// onDisk returns an engine that reads its values from a log. It has no timer, so expired versions stay
// until the next write.
func onDisk(c engine.Config) *engine.Engine {
	log, _ := storetest.NewValueDisk().MustOpen().Create("bucket", nil)
	s := new(engine.Engine)
	s.Init(log, c, healthy{})
	return s
}

func put(t testing.TB, s *engine.Engine, key string, ttl time.Duration) uint64 {
	t.Helper()
	r, err := s.Commit(context.Background(), []engine.Write{{Op: store.Put, Key: key, Value: []byte(key), TTL: ttl}})
	require.NoError(t, err)
	return r
}

func watchPattern(t testing.TB, s *engine.Engine, f watch.Options, pattern string) *watch.Watcher {
	t.Helper()
	f.Patterns = patternsOf(t, pattern)
	w, err := s.Watch(t.Context(), engine.WatchOptions{Options: f})
	require.NoError(t, err)
	return w
}

// Close empties the index. A watcher that reads at this moment must not take that for the state of
// the store.
func TestWatcherOfClosedEngine(t *testing.T) {
	s := inMemory(engine.Config{Depth: 1})
	put(t, s, "a", 0)
	w := watchPattern(t, s, watch.Options{}, ">")
	require.NoError(t, s.Close(errClosed))
	e, ok, err := w.Next() // the caller has called Err before Close
	require.NoError(t, err)
	require.False(t, ok, "caught up without %v", e)
}

// A version that only a view keeps linked is not the successor of an older one.
func TestCaughtUpBehindRetainedVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(engine.Config{Depth: 3})
		put(t, s, "a", 0)
		w := watchPattern(t, s, watch.Options{}, ">")
		put(t, s, "a", time.Second) // 2
		v, err := s.View(context.Background())
		require.NoError(t, err)
		put(t, s, "a", 0) // 3
		time.Sleep(2 * time.Second)
		put(t, s, "a", 0) // 4: keeps 1 3 4
		put(t, s, "a", 0) // 5: drops 1
		e, ok, err := w.Next()
		require.NoError(t, err)
		require.True(t, ok)
		require.NotNil(t, e.Version, "caught up without a version of a")
		v.Close()
	})
}

// CaughtUp comes when each key of the beginning was delivered, however fast the keys are written.
func TestCaughtUpUnderLoad(t *testing.T) {
	s := inMemory(engine.Config{Depth: 1})
	const keys = 8
	for i := range keys {
		put(t, s, fmt.Sprint(i), 0)
	}
	w := watchPattern(t, s, watch.Options{}, ">")
	delivered, missing := map[string]int{}, 0
	for range 10_000 {
		for range 20 {
			put(t, s, fmt.Sprint(rand.IntN(keys)), 0)
		}
		e, ok, err := w.Next()
		require.NoError(t, err)
		require.True(t, ok)
		if e.Version == nil {
			return
		}
		delivered[e.Key]++
		if len(delivered) == keys {
			missing++
		}
	}
	t.Fatalf("not caught up %d events after every key was delivered: %v", missing, delivered)
}

// A watcher of a key that does not exist does not read the whole store.
func TestWatchNothing(t *testing.T) {
	s := inMemory(engine.Config{Depth: 1})
	put(t, s, "a", 0)
	w := watchPattern(t, s, watch.Options{}, "absent")
	require.Zero(t, w.Remaining())
	require.Equal(t, s.Published(), w.ReadUpTo())
}

// CaughtUp never comes before a key of the beginning, even if the key is written while Next looks for
// its version.
func TestCaughtUpDuringWrites(t *testing.T) {
	const keys = 3
	s := inMemory(engine.Config{Depth: 1})
	write := func() {
		for i := range keys {
			put(t, s, fmt.Sprint(i), 0)
		}
	}
	write()
	var writing sync.WaitGroup
	defer writing.Wait()
	var stop atomic.Bool
	defer stop.Store(true)
	writing.Go(func() {
		for !stop.Load() {
			write()
		}
	})
	for range testsize.Pick(2000, 20_000) {
		w := watchPattern(t, s, watch.Options{}, ">")
		delivered := map[string]bool{}
		for {
			e, ok, err := w.Next()
			require.NoError(t, err)
			if ok && e.Version == nil {
				break
			}
			if ok {
				delivered[e.Key] = true
			}
		}
		require.Len(t, delivered, keys)
		w.Close(errClosed)
	}
}

// Remaining is exact from the beginning, whatever the pattern is. What expires later counts until
// the watcher has passed it.
func TestRemaining(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(engine.Config{Depth: 2})
		for _, key := range []string{"p.old", "p.a", "p.b", "p.b", "p.c"} {
			put(t, s, key, map[string]time.Duration{"p.old": time.Second, "p.a": time.Minute}[key])
		}
		time.Sleep(time.Second)
		for _, pattern := range []string{">", "p.>", "*.*"} {
			for _, f := range []watch.Options{{}, {History: true}} {
				w := watchPattern(t, s, f, pattern)
				want := 3
				if f.History {
					want = 4
				}
				require.Equal(t, want, w.Remaining())
				_, _, err := w.Next()
				require.NoError(t, err)
				require.Equal(t, want-1, w.Remaining())
			}
		}
		w := watchPattern(t, s, watch.Options{}, ">")
		require.Equal(t, 3, w.Remaining())
		time.Sleep(time.Minute)
		e, ok, err := w.Next()
		require.NoError(t, err)
		require.True(t, ok)
		require.Equal(t, "p.b", e.Key)
		require.Equal(t, 1, w.Remaining())
		require.NoError(t, s.Close(errClosed))
	})
}

// If the state of an unread watcher was given up, Remaining counts the new one.
func TestRemainingOfNewState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(engine.Config{Depth: 1})
		put(t, s, "a", 0)
		for _, pattern := range []string{">", "*"} {
			w := watchPattern(t, s, watch.Options{}, pattern)
			require.Equal(t, w.Index().Counts().Keys, w.Remaining())
			snapshot := w.Snapshot()
			w.SetMinDroppedBytes(1)
			for i := range 100 {
				put(t, s, fmt.Sprint(i%10), 0)
			}
			synctest.Wait()
			require.True(t, snapshot.IsClosed())
			require.Equal(t, 11, w.Remaining())
			w.Close(errClosed)
		}
	})
}

// The limit is for revisions: that the watcher has yet to report that it has caught up does not count.
func TestLimitCountsRevisions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(engine.Config{Depth: 1})
		put(t, s, "a", time.Second)
		w := watchPattern(t, s, watch.Options{Limit: 2}, ">")
		time.Sleep(time.Second)
		put(t, s, "a", 0) // the watcher has not caught up before it has delivered this
		for _, want := range []string{"a", "", "b", "c"} {
			e, ok, err := w.Next()
			require.NoError(t, err)
			require.True(t, ok)
			require.Equal(t, want == "", e.Version == nil)
			if want == "a" {
				put(t, s, "b", 0)
				put(t, s, "c", 0)
				require.NoError(t, w.Err())
			}
		}
	})
}

// Unread watchers retain a limited number of versions, however much is written. When they are read
// after all, they deliver the newest state of each key, and say only then that they have caught up.
func TestUnreadWatchers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, limit = 50, 200
		s := inMemory(engine.Config{Depth: 2})
		for i := range keys {
			put(t, s, fmt.Sprint(i), 0)
		}
		type follower struct {
			*watch.Watcher
			newest map[string]uint64
			last   uint64
		}
		next := func(w *follower) (e watch.Event, ok bool) {
			e, ok, err := w.Next()
			require.NoError(t, err)
			if e.Version != nil {
				require.Greater(t, e.Revision, w.last)
				w.last, w.newest[e.Key] = e.Revision, e.Revision
			}
			return e, ok
		}
		var watchers []*follower
		for i := range 20_000 {
			if i%1000 == 0 {
				w := &follower{Watcher: watchPattern(t, s, watch.Options{History: i%3000 == 0}, ">"), newest: map[string]uint64{}}
				w.SetMinDroppedBytes(limit * watch.VersionSize)
				for range i / 1000 {
					next(w)
				}
				watchers = append(watchers, w)
			}
			put(t, s, fmt.Sprint(rand.IntN(keys)), 0)
			synctest.Wait() // views are closed in the background
			require.LessOrEqual(t, retained(watchers[0].Index()), 3*limit)
		}
		for _, w := range watchers {
			for e, ok := next(w); ok; e, ok = next(w) {
				if e.Version == nil {
					require.Len(t, w.newest, keys)
				}
			}
			for i := range keys {
				require.Equal(t, s.Newest(fmt.Sprint(i)).Revision, w.newest[fmt.Sprint(i)])
			}
		}
		synctest.Wait()
		for i := range 2 * keys { // a view that is still open would retain what this trims
			put(t, s, fmt.Sprint(i%keys), 0)
		}
		require.Zero(t, retained(watchers[0].Index()))
	})
}

// retained returns how many dropped versions are still linked.
func retained(x *index.Index) (n int) {
	for newest := range x.All() {
		for v := newest; v != nil; v = v.Older() {
			if !v.IsKept() {
				n++
			}
		}
	}
	return n
}

// A watcher with a limit that lags before it has caught up still delivers its state, and ends then.
func TestLagBeforeCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := inMemory(engine.Config{Depth: 1})
		for _, key := range []string{"a", "b", "c"} {
			put(t, s, key, 0)
		}
		w, unread := watchPattern(t, s, watch.Options{Limit: 2}, ">"), watchPattern(t, s, watch.Options{Limit: 1000}, ">")
		for range 3 {
			put(t, s, "b", 0)
		}
		for want := uint64(1); want <= 4; want++ {
			e, ok, err := w.Next()
			require.NoError(t, err)
			require.True(t, ok)
			if want == 4 {
				require.Nil(t, e.Version)
			} else {
				require.Equal(t, want, e.Revision)
			}
		}
		require.Equal(t, watch.ErrLagged, w.Err())
		w.SetMinDroppedBytes(1) // from now on, states are given up after a few writes
		for range 9 {
			put(t, s, "b", 0)
		}
		require.Equal(t, watch.ErrLagged, unread.Err())
		synctest.Wait()
		require.Zero(t, retained(w.Index()))
		require.Zero(t, s.Watchers())
	})
}

// However high its limit is, an unread watcher keeps a limited number of bytes.
func TestUnreadBytes(t *testing.T) {
	s := inMemory(engine.Config{Depth: 1})
	w := watchPattern(t, s, watch.Options{UpdatesOnly: true, Limit: 1000}, ">")
	for _, want := range []error{nil, watch.ErrLagged} {
		_, err := s.Commit(context.Background(), []engine.Write{{Op: store.Put, Key: "a", Value: make([]byte, watch.MaxQueueBytes/2+1)}})
		require.NoError(t, err)
		require.Equal(t, want, w.Err())
	}
}

// caughtUp stands for the event without a version in the result of drain.
const caughtUp = "caught up"

// drain reads a watcher until it has no event. It returns each event as "revision key".
func drain(t *testing.T, w *watch.Watcher) (events []string) {
	t.Helper()
	for {
		e, ok, err := w.Next()
		require.NoError(t, err)
		switch {
		case !ok:
			return events
		case e.Version == nil:
			events = append(events, caughtUp)
		default:
			events = append(events, fmt.Sprint(e.Revision, " ", e.Key))
		}
	}
}

// A marker is not part of the initial state of a watcher that ignores deletes. So a write that
// follows its expiry is delivered after CaughtUp, whether or not the snapshot omits markers.
func TestIgnoredMarkerExpiresInSnapshot(t *testing.T) {
	for _, limit := range []int{0, 10} {
		for _, values := range []int{0, 4} {
			synctest.Test(t, func(t *testing.T) {
				s := inMemory(engine.Config{Depth: 1})
				for i := range values {
					put(t, s, fmt.Sprint("other.", i), 0)
				}
				_, err := s.Commit(t.Context(), []engine.Write{{Op: store.Purge, Key: "a", TTL: time.Second}})
				require.NoError(t, err)
				w := watchPattern(t, s, watch.Options{IgnoreDeletes: true, Limit: limit}, "*")
				require.Equal(t, values == 0, w.ValuesOnly())
				time.Sleep(time.Second)
				revision := put(t, s, "a", 0)
				require.Equal(t, []string{caughtUp, fmt.Sprint(revision, " a")}, drain(t, w))
			})
		}
	}
}

type following struct {
	engine.Engine
	replica follow.Replica
}

// followerOnDisk returns an engine that follows a log, and reads its values from the returned disk.
func followerOnDisk(t *testing.T, c engine.Config) (*following, *storetest.Disk) {
	t.Helper()
	disk := storetest.NewValueDisk()
	log, err := disk.MustOpen().Create("bucket", nil)
	require.NoError(t, err)
	s := new(following)
	s.replica.Init(&s.Engine)
	s.replica.Follow(errClosed)
	s.Init(log, c, healthy{})
	return s, disk
}

// applyRecord applies one record of a followed log.
func applyRecord(t *testing.T, s *following, r store.Record) {
	t.Helper()
	r.Created = time.Now().UnixNano()
	require.NoError(t, s.replica.Apply(&follow.Part{Records: []store.Replayed{{Record: r, Size: len(r.Value)}}}))
}

// applyPut applies a value of a followed log.
func applyPut(t *testing.T, s *following, revision uint64, key string) {
	t.Helper()
	applyRecord(t, s, store.Record{Revision: revision, Operation: store.Put, Key: key, Value: []byte(key)})
}

// duringNextRead runs f once, at the start of the next read of a value. That places f inside a call
// of Next, after the watcher has chosen a version.
func duringNextRead(disk *storetest.Disk, f func()) {
	disk.Before(storetest.Value, func() error {
		disk.Before(storetest.Value, nil)
		f()
		return nil
	})
}

// If its view is closed during Next, a watcher can fail to read a version. It must not advance past
// that version, because the next view may have an older version of the key in its place.
func TestViewClosedDuringNext(t *testing.T) {
	s, disk := followerOnDisk(t, engine.Config{Depth: 2})
	applyPut(t, s, 1, "a")
	applyPut(t, s, 2, "a")
	applyPut(t, s, 3, "b")
	w := watchPattern(t, &s.Engine, watch.Options{}, ">")
	duringNextRead(disk, func() {
		require.Equal(t, 1, w.CloseIdleViews())
		require.NoError(t, s.replica.Apply(&follow.Part{Lost: []uint64{2}}))
	})
	require.Equal(t, []string{"1 a", "3 b", caughtUp}, drain(t, w))
}

// A marker that is removed while Next reads it reaches the watcher both from the log and as a
// removal. It is delivered once.
func TestMarkerRemovedDuringNext(t *testing.T) {
	s, disk := followerOnDisk(t, engine.Config{Depth: 1})
	applyPut(t, s, 1, "a")
	w := watchPattern(t, &s.Engine, watch.Options{}, ">")
	require.Equal(t, []string{"1 a", caughtUp}, drain(t, w))

	marker := store.Record{Revision: 2, Operation: store.Delete, Key: "a"}
	marker.SetHeaders(map[string][]string{"Reason": {"test"}}) // so that Next reads from the disk
	applyRecord(t, s, marker)
	view, err := s.View(context.Background()) // keeps the headers readable after the removal
	require.NoError(t, err)
	defer view.Close()
	duringNextRead(disk, func() {
		require.NoError(t, s.replica.Apply(&follow.Part{Lost: []uint64{2}}))
	})
	require.Equal(t, []string{"2 a"}, drain(t, w))
	require.Nil(t, s.Newest("a"), "the marker was not removed")
}

// A hole in a followed log stops a watcher with a limit. Its view is closed without a call of
// Close.
func TestHoleClosesViewOfLaggedWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := followerOnDisk(t, engine.Config{Depth: 1})
		applyPut(t, s, 1, "a")
		w := watchPattern(t, &s.Engine, watch.Options{Limit: 10}, ">")
		snapshot := w.Snapshot()
		require.False(t, snapshot.IsClosed())
		applyPut(t, s, 3, "a")
		require.Equal(t, watch.ErrLagged, w.Err())
		synctest.Wait() // views are closed in the background
		require.True(t, snapshot.IsClosed())
	})
}

// A marker that is written and removed during Next is newer than the revisions that Next has read.
// Its removal must wait, or the watcher would skip the revisions in between.
func TestRemovalAheadOfWatcher(t *testing.T) {
	s, disk := followerOnDisk(t, engine.Config{Depth: 1})
	applyPut(t, s, 1, "a")
	w := watchPattern(t, &s.Engine, watch.Options{}, ">")
	require.Equal(t, []string{"1 a", caughtUp}, drain(t, w))

	applyPut(t, s, 2, "b")
	duringNextRead(disk, func() {
		applyPut(t, s, 3, "b") // trims the revision that Next is reading
		applyRecord(t, s, store.Record{Revision: 4, Operation: store.Delete, Key: "a"})
		require.NoError(t, s.replica.Apply(&follow.Part{Lost: []uint64{4}}))
	})
	require.Equal(t, []string{"3 b", "4 a"}, drain(t, w))
}

func TestUnreadWatcherForgetsRemovalsWithItsSnapshot(t *testing.T) {
	e := inMemory(engine.Config{Depth: 1})
	known := put(t, e, "known", 0)
	for i := range 100 {
		put(t, e, fmt.Sprint(i), 0)
	}
	w := watchPattern(t, e, watch.Options{From: known + 1, Seen: known}, ">")
	w.SetMinDroppedBytes(1)
	_, err := e.Erase(t.Context(), subject.All, 50)
	require.NoError(t, err)
	for w.Snapshot() != nil {
		put(t, e, "busy", 0)
	}
	_, err = e.Erase(t.Context(), subject.All, math.MaxUint64)
	require.NoError(t, err)
	require.Equal(t, 1, w.NewRemovals())
	event, _, err := w.Next()
	require.NoError(t, err)
	require.True(t, event.Gone)
	require.Equal(t, "known", event.Key)
}
