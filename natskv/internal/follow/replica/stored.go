package replica

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// An owner can keep its cache on disk. The next process finds it there as a stored cache,
// which stays hidden until it is as good as a new one:
//
//	load   compare identities   compare histories   catch up   find removals   publish
//
// Nothing is written to it before the histories are compared. A crash would otherwise leave a mix of
// two histories whose newest revision matches the stream. Any doubt replaces it by a new cache.

// maxVerifiedBytes is the largest stored cache whose values are all read before its use. In a
// larger one that would delay the start by seconds, so corruption is left to the read that meets
// it.
const maxVerifiedBytes = 1 << 30

var errCacheFault = errors.New("the cache cannot be written")

// IsCacheOf reports whether a stored cache was made from a stream. Equal revisions and timestamps do
// not prove that: one export can be edited, and imported into two clusters.
func IsCacheOf(stored *kv.Replica, info *jetstream.StreamInfo) bool {
	var src source
	return json.Unmarshal(stored.Source(), &src) == nil && src.Matches(IdentityOf(info))
}

// loadStored makes the stored cache the target, if there is one.
func (s *supervisor) loadStored(ctx context.Context) {
	stored, ok := inside.KV.Stored(s.db)[s.opts.LocalName]
	if !ok {
		return
	}
	s.target = stored
	s.stored = true
	err := errors.Join(json.Unmarshal(stored.Source(), &s.source), readStored(ctx, stored))
	if err != nil && ctx.Err() == nil {
		s.log.Warn("cache: the stored bucket is unreadable", "reason", err)
		s.resync = &resyncError{reason: err.Error()}
	}
	if err == nil {
		s.erased = isScrubDue(stored)
	}
}

// readStored loads a stored cache, and verifies the checksums of its values.
func readStored(ctx context.Context, stored *kv.Replica) error {
	if err := inside.KV.LocalOf(stored.Bucket()).Load(ctx); err != nil {
		return err
	}
	engine := inside.KV.EngineOf(stored.Bucket())
	engine.Linger() // before the histories are compared
	if counts, _, _, _ := engine.Counts(); counts.Bytes > maxVerifiedBytes {
		return nil
	}
	view, err := engine.View(ctx)
	if err != nil {
		return err
	}
	defer view.Close()
	for v := range view.Versions() {
		if _, _, err := engine.Value(v); err != nil || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
	}
	return nil
}

// vetStored asks for a new cache if the stored one cannot continue in the stream.
func (s *session) vetStored() {
	switch {
	case !s.stored:
	case !IsCacheOf(s.target, s.info):
		s.resync = &resyncError{reason: "the cache comes from another stream"}
	case s.info.Config.MaxMsgsPerSubject > int64(s.target.Bucket().Config().History):
		s.resync = &resyncError{reason: "the history has become longer"} // catching up would trim it
	}
}

// confirmStored is confirmHistory before the feed starts, because a hidden cache does not hold its
// backlog in memory.
func (s *session) confirmStored(ctx context.Context) (vanished []uint64, err error) {
	if !s.stored {
		return nil, nil
	}
	return s.confirmHistory(ctx)
}

// completeStored removes from a stored cache what the stream has removed. The next check publishes
// it.
func (s *session) completeStored(ctx context.Context, vanished []uint64) error {
	for s.stored && !s.completed {
		_, _, err := s.catchUp(ctx, removal.Known{Lost: vanished})
		if err == nil {
			err = s.check(ctx, true)
		}
		if err == nil {
			s.completed = true
		} else if !errors.Is(err, errUnsettled) {
			return err
		}
	}
	return nil
}

// keepsStored reports whether the target stays in the cache although it was not published. On a
// full disk it does not, because a new cache may need less space than catching up.
func (s *supervisor) keepsStored() bool {
	return s.stored && s.CacheFault() == nil && !errors.Is(s.Err(), jetstream.ErrStreamNotFound)
}

// CacheFault returns an error from the time when a write to the cache has failed until the cache
// has caught up again.
func (r *Replicator) CacheFault() error {
	if err := r.cacheFault.Load(); err != nil {
		return *err
	}
	return nil
}

// noteCacheFault records and translates the error of a session if it comes from the cache. The
// result matches the error of the operating system, but none of package kv: those would make a
// claim about the caller's write.
func (s *supervisor) noteCacheFault(err error) error {
	if !s.opts.Cached || !errors.Is(err, kv.ErrNotWritten) && !errors.Is(err, kv.ErrReadOnly) {
		return err
	}
	fault := fmt.Errorf("%w: %v", errCacheFault, err)
	if cause, ok := errors.AsType[*fs.PathError](err); ok {
		fault = fmt.Errorf("%w: %w", errCacheFault, cause)
	}
	s.cacheFault.Store(&fault)
	return fault
}
