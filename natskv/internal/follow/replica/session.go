package replica

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

const (
	// quietInterval is the time between checks, and busyInterval the same while a full replica
	// receives writes.
	quietInterval = 10 * time.Second
	busyInterval  = 2 * time.Second

	// requestSpacing keeps background requests below one per second, including a burst of two.
	requestSpacing = 1250 * time.Millisecond

	// With a staleness bound, the replicator confirms the local bucket this many times within the
	// bound, and has the budget for this many requests. A check of a partial replica can take
	// eight.
	checksPerBound   = 3
	requestsPerBound = 16
	minInterval      = 10 * time.Millisecond

	// holeSilence is how long the feed must be silent before a request is spent on an open hole.
	holeSilence = 10 * time.Millisecond

	// batchSpacing is the least time between two calls of endBatch.
	batchSpacing = 250 * time.Millisecond
)

// A session follows the stream from one connect to the first failure.
type session struct {
	*supervisor
	fail context.CancelCauseFunc // ends the session

	stream  jetstream.Stream
	info    *jetstream.StreamInfo // the most recent one
	layout  layout
	applier *applier
	feed    *feed // nil while a query has its slot
	budget  budget
	urgent  bool // a caller or a batch is waiting, so requests ignore the budget

	batchEnded time.Time // by endBatch
	completed  bool      // by completeStored

	unconfirmed *unconfirmed // set by resume, and cleared by the first commit
	finder      *removal.Finder

	lacksFilters bool // see rejectsFilters
}

// run follows the stream and returns why it cannot continue.
func (s *session) run(ctx context.Context) (err error) {
	defer func() { s.end(err) }()
	s.urgent = true
	s.budget.spacing = s.withinBound(requestSpacing, requestsPerBound)
	if err := s.start(ctx); err != nil {
		return err
	}
	if s.isOwned() {
		var closer sync.WaitGroup
		defer closer.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		closer.Go(func() { s.closeHoles(ctx) })
	}
	for {
		drain(s.stirred)
		call := s.snapshot().requested
		if s.doubted.Load() {
			return errDoubted
		}
		received := s.applier.position().received
		demanded := s.isDemanded()
		s.urgent = s.urgent || demanded
		if err := s.applier.dropSwept(); err != nil {
			return err
		}
		err := s.check(ctx, demanded)
		if err != nil && !errors.Is(err, errUnsettled) {
			return err
		}
		if !s.opts.ForBackup { // its points have the times
			s.saveAge(saveInterval)
		}
		s.noteTTL()
		if err == nil {
			s.update(func(st *status) { st.answered = call })
			s.backoff = 0
			s.link.shortenTimeout()
		}
		if s.feed.isLost() { // in a quiet bucket, only the next write would reveal that
			return errStalled
		}
		s.urgent = false
		if err := s.idle(ctx, received, time.Now()); err != nil {
			return err
		}
		if err := s.restIfQuiet(ctx, received); err != nil {
			return err
		}
	}
}

// end stops the feed, and passes on to the next session what it needs to know.
func (s *session) end(cause error) {
	s.stopFeed()
	s.switching.Store(false)
	if errors.Is(cause, errNoResponse) {
		s.link.relaxTimeout()
	}
	if s.applier == nil {
		return
	}
	s.noteSuspicion()
	if errors.Is(cause, errNoResponse) && s.applier.position().backlog {
		s.link.extendTimeout()
	}
}

// noteSuspicion schedules an audit if the applier may have dropped a revision of the stream.
func (s *session) noteSuspicion() {
	if s.applier.takeSuspicion() {
		s.audit.Due = true
	}
}

// start chooses the local bucket, starts the feed, and waits for the backlog.
func (s *session) start(ctx context.Context) error {
	s.doubted.Store(false) // resume compares the histories
	sent := time.Now()
	stream, err := request(ctx, s.link, opStreamInfo, func(ctx context.Context) (jetstream.Stream, error) {
		return s.js.Stream(ctx, s.link.stream)
	})
	if err != nil {
		return err
	}
	answered := time.Now()
	s.stream = stream
	s.info = stream.CachedInfo()
	s.link.noteClock(s.info.TimeStamp, sent)
	s.observeClock(s.info, sent, answered)
	if s.layout, err = layoutOf(&s.info.Config, s.opts.Only); err != nil {
		return err
	}
	if !s.info.Config.AllowMsgTTL {
		s.layout.ignoredTTLs = onserver.TraitsOf(s.info.Config).IgnoredTTLs(s.link.nc, s.info.State.LastSeq)
	}
	s.finder = s.newFinder()
	s.vetStored()
	newest, err := s.resume(ctx)
	if resync, ok := errors.AsType[*resyncError](err); ok {
		newest = 0
		s.unconfirmed = nil
		err = s.beginResync(ctx, s.info, resync)
	}
	if err != nil {
		return err
	}
	if s.readsProtocol() {
		s.engine().Linger()
	}
	s.applier = &applier{
		replicator: s.Replicator,
		local:      s.target,
		source:     s.source,
		layout:     s.layout,
		progress:   make(chan struct{}, 1),
		holes:      newHoleTracker(newest, s.layout.partial),
		stream:     s.info.Config,
		ahead:      s.info.TimeStamp.Sub(sent),
		served:     s.isServed(),
		holeOpened: make(chan struct{}, 1),
		offered:    make(chan struct{}, 1),
	}
	s.applier.holes.measureTransit(s.info.TimeStamp.UnixNano(), answered)
	s.update(func(st *status) { st.Newest = s.info.State.LastSeq })
	vanished, err := s.confirmStored(ctx)
	if err != nil {
		return err
	}
	if err := s.startFeed(ctx); err != nil {
		return err
	}
	if err := s.awaitRevision(ctx, s.info.State.LastSeq); err != nil {
		return err
	}
	if s.isOwned() && s.served.Load() == nil {
		if err := s.moveFeedToLeader(ctx); err != nil {
			return err
		}
	}
	s.switching.Store(!s.isServed()) // before the first check: see Replicator.Covers
	return s.completeStored(ctx, vanished)
}

// idle waits until the next check is due. The last check began at the revision checked, and the wait
// counts from the time began.
func (s *session) idle(ctx context.Context, checked uint64, began time.Time) error {
	interval := s.withinBound(quietInterval, checksPerBound)
	quietDue := began.Add(interval - rand.N(interval/10)) // the jitter spreads a fleet of replicas
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for !s.isDemanded() {
		p := s.applier.position()
		due := quietDue
		if p.received > checked && !s.layout.partial {
			// Waiting for a full budget leaves a token for a hole.
			due = earlier(due, later(began.Add(busyInterval), s.budget.fullAt))
		}
		if p.needsInfo && s.gated.Load() {
			due = earlier(due, s.budget.readyAt())
		} else if p.needsInfo {
			due = earlier(due, later(p.lastArrival.Add(holeSilence), s.budget.readyAt()))
		}
		if !due.After(time.Now()) {
			return nil
		}
		wake := s.withBatchDue(due, p)
		if !wake.After(time.Now()) {
			if err := s.endBatch(ctx); err != nil {
				return err
			}
			continue
		}
		timer.Reset(time.Until(wake))
		select {
		case <-timer.C:
		case <-s.applier.progress:
		case <-s.swept.arrived:
			if err := s.applier.dropSwept(); err != nil {
				return err
			}
		case <-s.demand:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// withBatchDue returns a time, or an earlier one at which endBatch is due.
func (s *session) withBatchDue(due time.Time, p position) time.Time {
	if !p.inBatch {
		return due
	}
	return earlier(due, later(p.lastArrival.Add(holeSilence), s.batchEnded.Add(batchSpacing)))
}

// endBatch proves that a partial replica has all its messages of a batch. The budget does not
// apply, or such writes would arrive seconds late.
func (s *session) endBatch(ctx context.Context) error {
	s.urgent = true
	_, _, err := s.catchUp(ctx, removal.Known{})
	s.urgent = false
	s.batchEnded = time.Now()
	if errors.Is(err, errUnsettled) {
		return nil
	}
	return err
}

// withinBound shortens an interval so that it fits n times into the staleness bound.
func (s *session) withinBound(interval, n time.Duration) time.Duration {
	if s.opts.MaxStaleness == 0 {
		return interval
	}
	return min(interval, max(s.opts.MaxStaleness/n, minInterval))
}
