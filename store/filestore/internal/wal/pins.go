package wal

import "slices"

// pins keep segments readable after they have left the log. Log.mu guards them.
//
// The segments at the time of a pin contain every value that is readable then, so a pin holds
// exactly these. All pins between two changes of the log's segments share one pinSet. A pin
// therefore takes constant time, and each set costs as much as writing one manifest.
type pins struct {
	open    int        // the number of pins that are not released
	current *pinSet    // the set for new pins, or nil
	retired []*segment // the segments that have left the log and are held, in any order

	// unapplied are the retired segments of a Tail whose records the caller of Next may still show
	// to its readers. New pins hold them too.
	unapplied []*segment
}

// A pinSet is the segments that some pins hold.
type pinSet struct {
	pins     int
	segments []*segment
}

// Pin implements store.ValueReader.
func (l *Log) Pin() (release func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.pins
	if p.current == nil {
		p.current = &pinSet{segments: slices.Concat(l.allSegments(), p.unapplied)}
		hold(p.current.segments)
	}
	set := p.current
	set.pins++
	p.open++
	released := false
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !released {
			released = true
			l.unpin(set)
		}
	}
}

// The functions below are called with Log.mu held.

func (l *Log) unpin(set *pinSet) {
	if l.closed.Load() {
		return // Close releases the retired segments
	}
	set.pins--
	l.pins.open--
	if set.pins == 0 && set != l.pins.current {
		l.releaseInBackground(l.pins.unhold(set.segments))
		set.segments = nil // the caller may keep the release function
	}
	if l.pins.open == 0 {
		l.dropUnapplied()
	}
}

func hold(segments []*segment) {
	for _, seg := range segments {
		seg.holds++
	}
}

// unhold undoes hold, and returns the retired segments that nothing holds any more.
func (p *pins) unhold(segments []*segment) (unpinned []*segment) {
	for _, seg := range segments {
		seg.holds--
		if seg.holds == 0 && seg.retired {
			p.forget(seg)
			unpinned = append(unpinned, seg)
		}
	}
	return unpinned
}

// forget removes a segment from p.retired.
func (p *pins) forget(seg *segment) {
	last := len(p.retired) - 1
	moved := p.retired[last]
	moved.retiredIndex = seg.retiredIndex
	p.retired[seg.retiredIndex] = moved
	p.retired[last] = nil
	p.retired = shrunk(p.retired[:last])
}

// retire is called after each change of the log's segments, with those that have left the log. It
// takes over the log's references to them, and returns the references that no pin needs.
func (p *pins) retire(segments ...*segment) (unpinned []*segment) {
	if set := p.current; set != nil && set.pins == 0 {
		unpinned = p.unhold(set.segments)
		set.segments = nil
	}
	p.current = nil
	for _, seg := range segments {
		seg.retired = true
		if seg.holds == 0 {
			unpinned = append(unpinned, seg)
			continue
		}
		seg.retiredIndex = len(p.retired)
		p.retired = append(p.retired, seg)
	}
	return unpinned
}

// retireUnapplied is retire for a Tail. The segments are held until dropUnapplied.
func (l *Log) retireUnapplied(segments []*segment) {
	hold(segments)
	l.pins.unapplied = append(l.pins.unapplied, segments...)
	l.releaseInBackground(l.pins.retire(segments...))
}

// dropUnapplied is called when the caller of Tail.Next has applied its result: it calls Next again,
// or holds no pin.
func (l *Log) dropUnapplied() {
	p := &l.pins
	if len(p.unapplied) == 0 {
		return
	}
	l.releaseInBackground(p.retire()) // the current set contains them
	l.releaseInBackground(p.unhold(p.unapplied))
	p.unapplied = nil
}

// releases counts the calls of releaseInBackground, so that a sweep can wait for earlier ones.
// Log.mu guards it.
type releases struct{ started, finished int }

// releaseInBackground drops the log's references to retired segments. Removing a file is slow.
func (l *Log) releaseInBackground(segments []*segment) {
	if len(segments) == 0 {
		return
	}
	turn := l.releases.started
	l.releases.started++
	l.work.Go(func() {
		releaseAll(segments)
		l.mu.Lock()
		defer l.mu.Unlock()
		for l.releases.finished < turn {
			l.compaction.changed.Wait()
		}
		l.releases.finished++
		l.compaction.changed.Broadcast()
	})
}
