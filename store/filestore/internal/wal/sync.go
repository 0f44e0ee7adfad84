package wal

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A syncTimer runs the periodic sync.
type syncTimer struct {
	timer *time.Timer
	armed atomic.Bool
}

// scheduleSync arms the timer of the periodic sync, if the policy has one.
func (l *Log) scheduleSync() {
	interval := l.env.SyncInterval
	if interval <= 0 || !l.syncTimer.armed.CompareAndSwap(false, true) {
		return
	}
	if l.syncTimer.timer == nil {
		l.syncTimer.timer = time.AfterFunc(interval, l.syncInBackground)
	} else {
		l.syncTimer.timer.Reset(interval)
	}
}

func (l *Log) stopSyncTimer() {
	if l.syncTimer.timer != nil {
		l.syncTimer.timer.Stop()
	}
}

func (l *Log) syncInBackground() {
	l.syncTimer.armed.Store(false)
	err := l.syncPublished()
	switch {
	case errors.Is(err, vfs.ErrUnopened):
		l.scheduleSync()
	case err != nil && l.fatalError() == nil && !errors.Is(err, store.ErrClosed):
		l.env.Logger.Error("sync failed, the next write copies the segment to a new file",
			"dir", l.dir, "error", err)
	}
}

// Sync implements store.Syncer. A failed sync stops the log, unless the cause is a full disk or a
// lack of descriptors. Then later calls of Append and Sync retry.
func (l *Log) Sync() error {
	err := l.syncPublished()
	switch {
	case err == nil:
	case fsutil.IsFull(err) && !fsutil.IsFatal(err):
		if !l.tryFreezeIfPoisoned() {
			return err // the current or the next append copies the segment
		}
	case errors.Is(err, store.ErrClosed), errors.Is(err, vfs.ErrUnopened): // nothing is lost
		return err
	default:
		return l.stopIfFatal(fsutil.Fatal(err))
	}
	if l.env.ReadOnly {
		return nil
	}
	return l.awaitFrozenCopy()
}

// syncPublished makes all published appends durable, unless the log is closed.
func (l *Log) syncPublished() error {
	if !l.beginWork() {
		return store.ErrClosed
	}
	defer l.work.Done()
	return l.syncActive()
}

// syncActive makes the published frames of the active segment durable.
func (l *Log) syncActive() error {
	err := l.withActive(func(seg *segment, end int64) error {
		if end <= seg.synced.Load() {
			return nil
		}
		defer l.scheduleIdleCheck()
		return seg.sync(end)
	})
	return l.stopIfFatal(err)
}
