package filestore

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A syncer is the timer of SyncEvery.
type syncer struct {
	timer *time.Timer
	set   atomic.Bool
}

// syncLater starts the timer for the next sync with SyncEvery.
func (l *log) syncLater() {
	switch every := l.opts.Sync.every; {
	case every <= 0 || l.syncer.set.Swap(true):
	case l.syncer.timer != nil:
		l.syncer.timer.Reset(every)
	default:
		l.syncer.timer = time.AfterFunc(every, func() {
			l.syncer.set.Store(false)
			switch err := l.syncPublished(); {
			case errors.Is(err, vfs.ErrUnopened):
				l.syncLater()
			case err != nil && l.err.Load() == nil && !errors.Is(err, store.ErrClosed):
				l.opts.Log.Error("cannot make writes durable, the next one copies them to a new file", l.about(), "error", err)
			}
		})
	}
}

// Sync implements store.Syncer. If a sync fails, later appends return the error too. If the disk is only full,
// or a copy fails, they try again, and so does Sync.
func (l *log) Sync() error {
	err := l.syncPublished()
	if isFull(err) && !errors.Is(err, store.ErrFailed) {
		if !l.abandonIdle() {
			return err // the append in progress, or the next one, copies the segment
		}
		err = nil
	}
	if err == nil && !l.opts.ReadOnly {
		return l.renewLate()
	}
	if errors.Is(err, store.ErrClosed) || errors.Is(err, vfs.ErrUnopened) { // nothing has failed yet
		return err
	}
	return l.fail(failed(err))
}

// syncPublished makes all published appends durable.
func (l *log) syncPublished() error {
	if !l.begin() {
		return store.ErrClosed
	}
	defer l.work.Done()
	return l.syncActive()
}

// syncActive makes the active segment durable.
func (l *log) syncActive() error {
	return l.fail(l.withActive(func(seg *segment, end int64) error {
		if end <= seg.synced.Load() {
			return nil
		}
		defer l.patrolLater()
		return seg.sync(end)
	}))
}
