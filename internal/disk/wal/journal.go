package wal

import (
	"errors"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/internal/disk/journal"
	"github.com/revkv/kv/store/filestore/vfs"
)

// This file has the part of a log in package journal, where many logs share a sync.

// sharedJournal returns the journal for a synced append, or nil. Earlier releases would ignore the
// journal, and an append without records does not raise the version that locks them out.
func (e *Env) sharedJournal() *journal.Writer {
	if e.Lock.Version() < format.Version {
		return nil
	}
	return e.Journal
}

// AwaitSharers implements filelog.SyncSharer.
func (l *Log) AwaitSharers() { l.env.Journal.AwaitResumed() }

// commitShared makes the frame at the end of the active segment durable: in the journal, or else in
// the segment. After an error it has rolled the frame back.
func (l *Log) commitShared(seg *segment, frame []byte) error {
	if seg.journalKey == "" {
		seg.journalKey = journal.SegmentKey(seg.name)
		l.usedJournal.Store(true)
	}
	placed := journal.Frame{Segment: seg.journalKey, Salt: seg.Salt, Offset: seg.end, Bytes: frame}
	result := l.env.Journal.Commit(l, placed, &seg.journaled)
	if result == journal.Durable {
		return nil
	}
	err := seg.sync(seg.end + int64(len(frame)))
	if err == nil {
		return nil
	}
	if errors.Is(err, vfs.ErrUnopened) { // the frame was written through the mapping, without a descriptor
		err = seg.erase(len(frame), err)
	} else {
		err = seg.rollBack(err)
	}
	if result == journal.InDoubt {
		return fsutil.Fatal(err)
	}
	return err
}

// erase is rollBack for a frame in a file that cannot be reopened. The next append truncates it.
func (s *segment) erase(size int, cause error) error {
	s.writes.noteFailure()
	s.appendInDoubt = true
	s.needsTruncate = true
	s.allocated = allocationStopped
	if _, err := s.file.WriteAt(zeros[:size], s.end); err != nil {
		return fsutil.Fatal(errors.Join(cause, err))
	}
	return cause
}

// Size implements store.Compacter. It includes the log's share of the journal.
func (l *Log) Size() int64 {
	if l.env.ReadOnly {
		return l.directory.Size() + l.overlay.Share(l.path)
	}
	return l.directory.Size() + l.env.Journal.Share(l.path)
}

// Settle implements journal.Log. It does not recover a log that has inherited its frames from an
// earlier one, because that log may not be in use. Its first append and Close do that.
func (l *Log) Settle() error {
	l.lifeMu.Lock()
	defer l.lifeMu.Unlock()
	switch {
	case l.isDurablyDeleted():
		return nil
	case l.Closed():
		return l.unsettled
	case l.usedJournal.Load():
		if err := l.Sync(); err != nil {
			return err
		}
		return l.fatalError() // a stopped log does not copy a poisoned segment, and Sync returns nil
	}
	return l.checkRecovered()
}

func (l *Log) isDurablyDeleted() bool {
	l.directory.mu.Lock()
	defer l.directory.mu.Unlock()
	return l.deleted && l.fatalError() == nil
}

// checkRecovered returns an error if a power cut can leave a manifest with a frozen segment.
// l.lifeMu is held.
func (l *Log) checkRecovered() error {
	if !l.durable || l.set.hasFrozen() {
		return errRecoveryPending
	}
	return nil
}

// settleAtClose records the result of Settle for the closed log. A segment that could not be sealed,
// perhaps for lack of space, can still be synced.
func (l *Log) settleAtClose() {
	l.unsettled = l.checkRecovered()
	if l.unsettled == nil && l.usedJournal.Load() && !l.deleted {
		l.unsettled = l.syncer.syncActive()
	}
}
