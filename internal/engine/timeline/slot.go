// Package timeline keeps the last events of a database, for the log of a failed test and for
// simulated stale reads. Its memory is bounded, and it starts no goroutine. Outside of tests a
// database has no timeline, and the functions that add events do nothing.
//
// It is unrelated to the timelines of package position, which identify logs.
package timeline

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A Slot holds the timelines of a database. kv.DB and kv.Bucket embed it, so a test kit can reach
// it. It has no exported methods, because those would become part of the API.
type Slot struct {
	timelines atomic.Pointer[[]*timeline] // copied on write; nil outside of tests

	mu     sync.Mutex // guards source, timeline.users and changes of the list
	source Source
}

// slot is the only method of a Slot, because each one is compiled again for each type of package typed.
func (s *Slot) slot() *Slot { return s }

// A Holder is a *kv.DB, or a *kv.Bucket in place of its database.
type Holder interface{ slot() *Slot }

// A Source is the buckets of a database.
type Source interface {
	// Record makes a bucket, or the existing buckets of a database, call [Add] and [Remember] for as
	// long as [Covers] holds.
	Record(h Holder)
}

// SetSource tells a slot of the buckets of its database.
func SetSource(h Holder, source Source) {
	s := h.slot()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.source = source
}

func all(s *Slot) []*timeline {
	if list := s.timelines.Load(); list != nil {
		return *list
	}
	return nil
}

// find returns the timeline of one bucket, that of the database for "", or nil.
func find(s *Slot, bucket string) *timeline {
	for _, t := range all(s) {
		if t.bucket == bucket {
			return t
		}
	}
	return nil
}

// Covers reports whether a timeline records the events of a bucket.
func Covers(h Holder, bucket string) bool {
	return find(h.slot(), "") != nil || find(h.slot(), bucket) != nil
}

// A Test is a testing.TB. Programs that import package kv must not link package testing.
type Test interface {
	Cleanup(f func())
	Failed() bool
	Helper()
	Log(args ...any)
	Name() string
}

// Start records the events of a bucket, or of all buckets for "", until the test finishes. If it
// has failed by then or panics, Start logs them and calls logState. Overlapping calls share a
// timeline, which each test logs once.
func Start(test Test, h Holder, bucket string, logState func()) {
	test.Helper()
	t := begin(h, bucket)
	test.Cleanup(func() {
		test.Helper()
		leave(h.slot(), t)
		defer ignoreMissingMethod()
		if !isPanicking() && !test.Failed() {
			return
		}
		if _, isLogged := t.loggedBy.LoadOrStore(nameOf(test), nil); isLogged {
			return
		}
		if text := t.text(); text != "" && !PrintIfLogIsLost(text) {
			test.Log(text)
		}
		logState()
	})
}

// Listen passes each later event of a database to f, in place of an earlier listener. The engine
// can hold its lock during the call.
func Listen(db Holder, f func(Event)) { begin(db, "").listener.Store(&f) }

// begin returns the timeline of a bucket, or of all buckets for "", and makes them report to it.
func begin(h Holder, bucket string) *timeline {
	t, source := join(h.slot(), bucket)
	if source != nil { // nil in a zero kv.DB, which has no buckets yet
		source.Record(h)
	}
	return t
}

func join(s *Slot, bucket string) (*timeline, Source) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := find(s, bucket)
	if t == nil {
		t = &timeline{bucket: bucket, start: time.Now()}
		s.timelines.Store(new(append(slices.Clone(all(s)), t)))
	}
	t.users++
	return t, s.source
}

func leave(s *Slot, t *timeline) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t.users--
	if t.users == 0 {
		others := slices.DeleteFunc(slices.Clone(all(s)), func(other *timeline) bool { return other == t })
		s.timelines.Store(&others)
	}
}
