package wal

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
)

// readers serves reads and pins without a lock. It receives each list of segments, and owns the
// log's references to them.
//
// The segments at the time of a pin contain every value that is readable then, so a pin holds
// exactly one generation. A pin therefore takes constant time, and each generation costs as much as
// writing one manifest.
type readers struct {
	work    *gate
	current atomic.Pointer[generation]
	found   atomic.Pointer[foundLocations] // nil unless keys are found before the indexes are decoded
	pins    atomic.Int64                   // the number of pins that are not released

	bytesRead atomic.Int64 // from disks by the process, as of the last call of hasFaulted

	mu       sync.Mutex    // guards the fields below and segment.holds; no lock is taken under it
	retired  []*segment    // the segments that have left the log and are held, in any order
	released chan struct{} // is closed when all calls of releaseInBackground so far have finished
}

// A generation is the segments of a log between two changes of the manifest.
type generation struct {
	segmentList
	users refCount // pins, and one while it is current

	// unapplied are the retired segments of a Tail whose records the caller of Next may still show
	// to its readers. New pins hold them too.
	unapplied []*segment
}

func newReaders(work *gate) *readers {
	r := &readers{work: work, released: make(chan struct{})}
	close(r.released)
	r.current.Store(newGeneration(new(segmentList), nil))
	return r
}

func newGeneration(list *segmentList, unapplied []*segment) *generation {
	g := &generation{sealed: list.sealed, active: list.active, unapplied: unapplied}
	g.users.Store(1)
	return g
}

func (g *generation) held() []*segment { return slices.Concat(g.all(), g.unapplied) }

// Pin implements store.ValueReader.
func (r *readers) Pin() (release func()) {
	r.pins.Add(1)
	g := r.acquire()
	return func() {
		if g == nil {
			return
		}
		r.leave(g)
		g = nil // the caller may keep this function
		if pins := r.pins.Add(-1); pins == 0 && len(r.current.Load().unapplied) > 0 {
			r.dropUnapplied(0)
		}
	}
}

// acquire returns the current generation. Its files stay open until leave, or until Close.
func (r *readers) acquire() *generation {
	for {
		if g := r.current.Load(); g.users.tryAdd() {
			return g
		}
	}
}

func (r *readers) leave(g *generation) {
	if users := g.users.Add(-1); users > 0 || !r.work.enter() {
		return // Close releases the retired segments
	}
	defer r.work.leave()
	r.mu.Lock()
	unpinned := r.unhold(g)
	r.mu.Unlock()
	r.releaseInBackground(unpinned)
}

// install makes a list current. removed are the segments that have left the log. It returns the
// segments that no pin needs, and the caller releases them.
func (r *readers) install(list *segmentList, removed ...*segment) (unpinned []*segment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.advance(newGeneration(list, nil), removed)
}

// installUnapplied is install for a Tail. The removed segments are held until dropUnapplied.
func (r *readers) installUnapplied(list *segmentList, removed []*segment) {
	r.mu.Lock()
	defer r.mu.Unlock()
	unapplied := slices.Concat(r.current.Load().unapplied, removed)
	r.advance(newGeneration(list, unapplied), removed) // it holds all segments of its predecessor
}

// dropUnapplied is called when the caller of Tail.Next has applied its result: it calls Next again,
// or holds no pin. It does nothing if there are more than maxPins pins.
func (r *readers) dropUnapplied(maxPins int64) {
	if !r.work.enter() {
		return
	}
	defer r.work.leave()
	var unpinned []*segment
	r.mu.Lock()
	if g := r.current.Load(); len(g.unapplied) > 0 && r.pins.Load() <= maxPins {
		unpinned = r.advance(newGeneration(&g.segmentList, nil), nil)
	}
	r.mu.Unlock()
	r.releaseInBackground(unpinned)
}

// advance implements install. r.mu is held.
func (r *readers) advance(next *generation, removed []*segment) (unpinned []*segment) {
	for _, seg := range next.held() {
		seg.holds++
	}
	for _, seg := range removed {
		seg.retiredIndex = len(r.retired)
		r.retired = append(r.retired, seg)
	}
	previous := r.current.Swap(next)
	if users := previous.users.Add(-1); users > 0 {
		return nil
	}
	return r.unhold(previous)
}

// unhold returns the segments that only an unused generation has held. r.mu is held.
func (r *readers) unhold(g *generation) (unpinned []*segment) {
	for _, seg := range g.held() {
		seg.holds--
		if seg.holds == 0 {
			r.forget(seg)
			unpinned = append(unpinned, seg)
		}
	}
	return unpinned
}

// forget removes a segment from r.retired. r.mu is held.
func (r *readers) forget(seg *segment) {
	last := len(r.retired) - 1
	moved := r.retired[last]
	moved.retiredIndex = seg.retiredIndex
	r.retired[seg.retiredIndex] = moved
	r.retired[last] = nil
	r.retired = shrunk(r.retired[:last])
}

// releaseInBackground releases unpinned segments, because removing a file is slow. During Close it
// releases them at once.
func (r *readers) releaseInBackground(segments []*segment) {
	if len(segments) == 0 {
		return
	}
	done := make(chan struct{})
	r.mu.Lock()
	earlier := r.released
	r.released = done
	r.mu.Unlock()
	release := func() {
		releaseAll(segments)
		<-earlier
		close(done)
	}
	if !r.work.start(release) {
		release()
	}
}

// awaitReleases waits for the calls of releaseInBackground so far, or until ctx is done.
func (r *readers) awaitReleases(ctx context.Context) error {
	r.mu.Lock()
	released := r.released
	r.mu.Unlock()
	select {
	case <-released:
	case <-ctx.Done():
	}
	return ctx.Err()
}

// release releases all segments, even if they are pinned. The gate is closed, and empty.
func (r *readers) release() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := r.current.Swap(newGeneration(new(segmentList), nil))
	var errs []error
	for _, seg := range slices.Concat(last.all(), r.retired) {
		errs = append(errs, seg.unref())
	}
	r.retired = nil
	return errors.Join(errs...)
}
