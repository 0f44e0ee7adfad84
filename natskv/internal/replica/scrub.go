package replica

import (
	"context"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
)

// A program that erases a value cannot compact the caches of other processes. So each replicator
// scrubs its own: it compacts the copy after the stream has lost a revision by anything other than
// an overwrite, expiry or eviction.

const (
	// A scrub can rewrite the whole copy. The pause after it is a multiple of its duration.
	scrubPause    = 50
	minScrubPause = 10 * time.Second

	// lastScrubTimeout limits how long a due scrub delays Close.
	lastScrubTimeout = 5 * time.Second
)

// erases reports whether a checkpoint removes a revision that a scrub should follow.
func (a *applier) erases(c *checkpoint) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	routine := kv.ReplicaPart{Records: a.pending, Expired: c.info.TimeStamp.UnixNano()}
	if cfg := a.copy.Bucket().Config(); cfg.Evict && cfg.MaxBytes > 0 {
		routine.Oldest = c.removals.Oldest
	}
	all := routine
	all.Lost = c.removals.Lost
	all.Oldest = c.removals.Oldest
	return a.copy.Revisions(&all) < a.copy.Revisions(&routine)
}

// requestScrub wakes the scrubber if the target, which is served, has lost erased revisions.
func (s *supervisor) requestScrub() {
	if s.erased {
		s.erased = false
		signal(s.erasures)
	}
}

// startScrubber scrubs the served copy after each signal of s.erasures, until stop is called.
func (s *supervisor) startScrubber(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.scrubRepeatedly(ctx)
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

func (s *supervisor) scrubRepeatedly(ctx context.Context) {
	for {
		select {
		case <-s.erasures:
		case <-ctx.Done():
			return
		}
		began := time.Now()
		s.scrub(ctx)
		if sleep(ctx, max(minScrubPause, scrubPause*time.Since(began))) != nil {
			return
		}
	}
}

// scrub compacts the served copy. After an error, another scrub is due.
func (s *supervisor) scrub(ctx context.Context) {
	err := s.Copy().replica.Bucket().Compact(seam.AsReplicator(ctx))
	if err == nil {
		return
	}
	signal(s.erasures)
	if ctx.Err() != context.Canceled {
		s.log.Warn("replica: erased values remain in the cache", "reason", err)
	}
}
