package wal

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// idleInterval is the time between two idle checks. A log without writes for that long closes
	// its descriptors.
	idleInterval = time.Second / 2
	// maxDescriptorHolders is the number of logs of a database that keep a descriptor open. The
	// others reopen their file for each write that needs it, which costs less than 1% of a sync.
	maxDescriptorHolders = 16
)

// An idleCheck is a timer that runs while a log has recent writes. It stops the log if the active
// segment was moved, and releases the descriptors and buffers of the log once it is idle.
type idleCheck struct {
	mu              sync.Mutex  // guards changes of the other fields
	timer           *time.Timer // nil while the log is idle
	holdsDescriptor atomic.Bool // the log counts in Env.descriptorHolders
	written         atomic.Bool // since the last check
	releaseDue      atomic.Bool // the next append calls releaseWhileBusy
}

// scheduleIdleCheck is called after each write or sync, which may have opened a descriptor.
func (l *Log) scheduleIdleCheck() {
	c := &l.idle
	if l.env.Lock == nil || c.written.Load() && c.holdsDescriptor.Load() {
		return
	}
	if !l.beginWork() {
		return
	}
	defer l.work.Done()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.written.Store(true)
	if c.timer == nil {
		c.timer = time.AfterFunc(idleInterval, l.checkIdle)
	}
	if c.holdsDescriptor.Load() {
		return
	}
	c.holdsDescriptor.Store(true)
	if holders := l.env.descriptorHolders.Add(1); holders > maxDescriptorHolders {
		l.closeDescriptors()
	}
}

func (l *Log) checkIdle() {
	if !l.beginWork() {
		return
	}
	defer l.work.Done()
	err := l.withActive(func(seg *segment, _ int64) error { return seg.checkInPlace() })
	_ = l.stopIfFatal(err) // the next append returns it
	if idle := l.endInterval(); idle {
		l.releaseWhenIdle()
	}
}

// endInterval reports whether the log has become idle, and closes its descriptors then. Otherwise
// it schedules the next check.
func (l *Log) endInterval() (idle bool) {
	c := &l.idle
	c.mu.Lock()
	defer c.mu.Unlock()
	if written := c.written.Swap(false); written {
		c.releaseDue.Store(true)
		c.timer.Reset(idleInterval)
		return false
	}
	c.timer = nil
	l.closeDescriptors()
	return true
}

// stopIdleCheck is for Close, after all work has finished.
func (l *Log) stopIdleCheck() {
	if l.idle.timer != nil {
		l.idle.timer.Stop()
	}
	if l.idle.holdsDescriptor.Load() {
		l.env.descriptorHolders.Add(-1)
	}
}

// closeDescriptors closes the descriptors of the log until they are needed. l.idle.mu is held.
func (l *Log) closeDescriptors() {
	if held := l.idle.holdsDescriptor.Swap(false); held {
		l.env.descriptorHolders.Add(-1)
	}
	_ = l.withActive(func(seg *segment, _ int64) error {
		seg.closeDescriptor()
		return nil
	})
	if !l.manifestMu.TryLock() {
		return
	}
	defer l.manifestMu.Unlock()
	if l.next != nil {
		l.next.closeDescriptor()
	}
}
