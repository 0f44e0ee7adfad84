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
	// patrolPause is the time between two visits, and thus the time without writes after which a
	// bucket holds no descriptor.
	patrolPause = time.Second / 2
	// maxHeld is the number of buckets that hold a descriptor. Others open their file for each write
	// that needs it, which takes less than a hundredth of a sync.
	maxHeld = 16
)

// A patrol visits a log with recent writes. It stops the log if its files would not be found any
// more, and closes its descriptors when it is idle. Without writes there is no patrol.
type patrol struct {
	mu      sync.Mutex  // guards changes of the other fields
	timer   *time.Timer // nil without a patrol
	holds   atomic.Bool // the log counts among those that hold descriptors
	written atomic.Bool // since the last visit
}

// patrolLater is called after each write or sync, which may have opened a descriptor.
func (l *log) patrolLater() {
	p := &l.patrol
	if l.lock == nil || p.written.Load() && p.holds.Load() || !l.begin() {
		return
	}
	defer l.work.Done()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.written.Store(true)
	if p.timer == nil {
		p.timer = time.AfterFunc(patrolPause, l.visit)
	}
	if !p.holds.Swap(true) && l.lock.held.Add(1) > maxHeld {
		l.park()
	}
}

func (l *log) visit() {
	if !l.begin() {
		return
	}
	defer l.work.Done()
	_ = l.fail(l.withActive(func(seg *segment, _ int64) error { return seg.check() }))
	p := &l.patrol
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.written.Swap(false) {
		p.timer.Reset(patrolPause)
	} else {
		p.timer = nil
		l.park()
	}
}

// park closes the descriptors of the log until they are needed. The patrol is locked.
func (l *log) park() {
	if l.patrol.holds.Swap(false) {
		l.lock.held.Add(-1)
	}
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
