package replica

import (
	"context"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/seam"
)

// A program that erases a value cannot compact the caches of other processes. So each replicator
// scrubs its own: it compacts the cache after the stream has lost a revision by anything other than
// an overwrite, expiry or eviction.
//
// The attachment scrubbedName records that no scrub is due. It is removed before an erasure is
// applied, so the next process scrubs after a kill, and also the cache of a version without it.

const (
	// A scrub can rewrite the whole cache. The pause after it is a multiple of its duration.
	scrubPause    = 50
	minScrubPause = 10 * time.Second

	// lastScrubTimeout limits how long a due scrub delays Close.
	lastScrubTimeout = 5 * time.Second

	// A cache of at most this size is scrubbed at every start. That also removes a value which was
	// erased during the downtime, but looks overwritten because its key was written again.
	smallCacheBytes = 8 << 20

	scrubbedName = "natskv-scrubbed"
)

// A scrubLedger keeps a scrub from vouching for an erasure that it may have missed.
type scrubLedger struct {
	mu      sync.Mutex // is held while the attachment changes
	begun   uint64     // erasures
	applied uint64     // those of them that the served cache reflects
}

// isScrubDue reports whether the cache of an earlier process needs a scrub.
func isScrubDue(stored *kv.Replica) bool {
	counts, _, _, _ := inside.KV.EngineOf(stored.Bucket()).Counts()
	return counts.Bytes <= smallCacheBytes || !isMarkedScrubbed(stored)
}

func isMarkedScrubbed(cache *kv.Replica) bool {
	mark, err := inside.KV.EngineOf(cache.Bucket()).LogAttachments().Attachment(scrubbedName)
	return err == nil && len(mark) > 0
}

// markScrubbed records that the files of a cache hold no erased value. A failure costs one scrub.
func markScrubbed(cache *kv.Replica) {
	if !isMarkedScrubbed(cache) {
		_ = inside.KV.EngineOf(cache.Bucket()).LogAttachments().Attach(scrubbedName, []byte{1})
	}
}

// beginErasure durably records that the target needs a scrub.
func (s *supervisor) beginErasure() {
	s.erased = true
	s.scrubs.mu.Lock()
	defer s.scrubs.mu.Unlock()
	s.scrubs.begun++
	if err := inside.KV.EngineOf(s.target.Bucket()).LogAttachments().Attach(scrubbedName, nil); err != nil {
		s.log.Warn("cache: a crash can leave erased values in the files", "reason", err)
	}
}

// erases reports whether a checkpoint removes a revision that a scrub should follow.
func (a *applier) erases(c *checkpoint) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	routine := kv.ReplicaPart{Records: a.pending, Expired: c.info.TimeStamp.UnixNano()}
	cfg := a.local.Bucket().Config()
	if mayHaveEvicted := cfg.Evict && cfg.MaxBytes > 0 && int64(c.info.State.Bytes) > cfg.MaxBytes/2; mayHaveEvicted {
		routine.Oldest = c.removals.Oldest
	}
	all := routine
	all.Lost = c.removals.Lost
	all.Oldest = c.removals.Oldest
	return a.local.Revisions(&all) < a.local.Revisions(&routine)
}

// requestScrub wakes the scrubber if the target, which is served, has lost erased revisions.
func (s *supervisor) requestScrub() {
	if s.erased {
		s.erased = false
		s.scrubs.mu.Lock()
		s.scrubs.applied = s.scrubs.begun
		s.scrubs.mu.Unlock()
		signal(s.erasures)
	}
}

// startScrubber scrubs the served cache after each signal of s.erasures, until stop is called.
func (s *supervisor) startScrubber(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	atStart := s.erased
	go func() {
		defer close(done)
		s.scrubRepeatedly(ctx, atStart)
	}()
	return func() {
		cancel()
		<-done
		if len(s.erasures) > 0 {
			last, cancel := context.WithTimeout(context.Background(), lastScrubTimeout)
			defer cancel()
			s.scrub(last)
		}
	}
}

func (s *supervisor) scrubRepeatedly(ctx context.Context, atStart bool) {
	for {
		select {
		case <-s.erasures:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		s.scrub(ctx)
		if atStart {
			atStart = false // the first erasure after it does not wait
			continue
		}
		if sleep(ctx, max(minScrubPause, scrubPause*time.Since(began))) != nil {
			return
		}
	}
}

// scrub compacts the served cache. After an error, another scrub is due.
func (s *supervisor) scrub(ctx context.Context) {
	s.scrubs.mu.Lock()
	covered := s.scrubs.applied
	s.scrubs.mu.Unlock()
	cache := s.Local().replica
	err := cache.Bucket().Compact(seam.AsReplicator(ctx))
	if err == nil {
		s.scrubs.mu.Lock()
		defer s.scrubs.mu.Unlock()
		if s.scrubs.begun == covered {
			markScrubbed(cache)
		}
		return
	}
	signal(s.erasures)
	if ctx.Err() != context.Canceled {
		s.log.Warn("cache: erased values remain in the files", "reason", err)
	}
}
