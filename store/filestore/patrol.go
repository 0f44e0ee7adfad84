package filestore

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

const (
	// patrolPause is the time between two patrols, and thus the time without writes after which a
	// bucket holds no descriptor.
	patrolPause = time.Second / 2
	// maxHeld is the number of buckets that hold a descriptor. Others open their file for each write
	// that needs it, which takes less than a hundredth of a sync.
	maxHeld = 16
)

// A patrol visits the buckets with recent writes. It stops a bucket whose files nobody would find any
// more, and closes the descriptors of idle ones. Without writes there is no patrol.
type patrol struct {
	mu    sync.Mutex
	logs  []*log // on patrol, in the order of their first write
	timer *time.Timer
	ended bool
}

// visits are the state of a log for the patrol.
type visits struct {
	due     bool        // it is on patrol; guarded by patrol.mu
	written atomic.Bool // since the last one
}

// add begins to visit a log. Publish calls it for the first write after a visit.
func (p *patrol) add(l *log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended || l.visits.due {
		return
	}
	l.visits.due = true
	if len(p.logs) == 0 {
		p.timer = time.AfterFunc(patrolPause, p.visit)
	}
	if p.logs = append(p.logs, l); len(p.logs) > maxHeld {
		p.logs[0].leavePatrol()
		p.logs = p.logs[1:]
	}
}

// visit visits all logs once.
func (p *patrol) visit() {
	p.mu.Lock()
	logs := p.logs
	p.mu.Unlock()
	for _, l := range logs {
		if l.visits.written.Load() && l.begin() {
			_ = l.fail(l.withActive(func(seg *segment, _ int64) error { return seg.check() }))
			l.work.Done()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	var busy []*log
	for _, l := range p.logs {
		if l.visits.written.Swap(false) && !l.closed.Load() {
			busy = append(busy, l)
		} else {
			l.leavePatrol()
		}
	}
	p.logs = busy
	if len(busy) > 0 && !p.ended {
		p.timer.Reset(patrolPause)
	}
}

// end ends all visits.
func (p *patrol) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ended = true
	if p.timer != nil {
		p.timer.Stop()
	}
}

// leavePatrol closes the descriptor of the active segment. The patrol is locked.
func (l *log) leavePatrol() {
	l.visits.due = false
	l.visits.written.Store(false)
	if !l.begin() {
		return
	}
	defer l.work.Done()
	_ = l.withActive(func(seg *segment, _ int64) error { return seg.park() }) // optional
	if l.changing.TryLock() {
		defer l.changing.Unlock()
		if l.next != nil {
			_ = l.next.park()
		}
	}
}

// park closes the descriptor of a mapped file until it is needed.
func (s *segment) park() error {
	if f, ok := s.file.(vfs.Parker); ok {
		return f.Park()
	}
	return nil
}

// check returns an error that matches store.ErrDirectoryLost and store.ErrFailed if the file would not
// be found again. Errors of the check itself prove nothing.
func (s *segment) check() error {
	if f, ok := s.file.(vfs.Parker); ok {
		if err := f.Check(); errors.Is(err, vfs.ErrMoved) {
			return lost(err)
		}
	}
	return nil
}

// lost marks the error of a file that was moved.
func lost(err error) error {
	if !errors.Is(err, vfs.ErrMoved) || errors.Is(err, store.ErrDirectoryLost) {
		return err
	}
	return &failedError{fmt.Errorf("%w: %w", store.ErrDirectoryLost, undone(err))}
}
