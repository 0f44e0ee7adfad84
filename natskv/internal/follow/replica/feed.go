package replica

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// feedHeartbeat keeps a healthy connection from falling silent: see frozen.go.
	feedHeartbeat = 5 * time.Second

	// releaseInterval is how often the feed asks whether writes that wait behind a hole are due.
	releaseInterval = 5 * time.Millisecond

	lostAfterSilences = 2
)

// A feed is the consumer that delivers writes, with the goroutine that reads it.
type feed struct {
	*consumer
	stop chan struct{}
	done chan struct{}

	silences atomic.Int32 // consecutive periods of ownedSilence without a delivery
}

// isLost reports whether the feed of an owner has missed about three heartbeats. It is meaningful
// after a response of the server, which shows that no large message blocks the connection.
func (f *feed) isLost() bool { return f != nil && f.silences.Load() >= lostAfterSilences }

// startFeed starts a feed after the last revision that the applier has received.
func (s *session) startFeed(ctx context.Context) error {
	received := s.applier.position().received
	s.link.hasFeed.Store(true) // the first value can overtake the response
	c, err := s.openPush(ctx, s.pushConfig(received+1, s.timing.heartbeat))
	if err != nil {
		s.link.hasFeed.Store(false)
		return err
	}
	if c.pending > 0 {
		s.applier.expectBacklog()
	} else if c.onLeader && !s.lacksEndOfBatch() {
		s.applier.skip(received, s.info.State.LastSeq)
	}
	f := &feed{consumer: c, stop: make(chan struct{}), done: make(chan struct{})}
	s.feed = f
	go func() {
		defer close(f.done)
		if err := f.run(s.applier); err != nil {
			s.fail(err)
		}
	}()
	return nil
}

// stopFeed stops the feed, if there is one, and deletes its consumer.
func (s *session) stopFeed() {
	if s.feed == nil {
		return
	}
	close(s.feed.stop)
	<-s.feed.done
	s.discard(s.feed.consumer)
	s.feed = nil
	s.link.hasFeed.Store(false)
}

// run passes messages to the applier until the feed is stopped. Messages that arrive together are
// applied together, with one fsync.
func (f *feed) run(a *applier) error {
	var batch []delivery
	var silence <-chan time.Time
	if a.replicator.isOwned() && !a.replicator.opts.MayRest {
		ticker := time.NewTicker(ownedSilence)
		defer ticker.Stop()
		silence = ticker.C
	}
	for heard := false; ; heard = heard || len(batch) > 0 {
		waiting, err := a.receive(batch)
		if err != nil {
			return err
		}
		var retry <-chan time.Time
		if waiting {
			retry = time.After(releaseInterval)
		}
		clear(batch)
		batch = batch[:0]
		select {
		case d := <-f.inbox:
			batch = append(batch, d)
			f.silences.Store(0)
		case <-retry:
		case <-a.offered:
		case <-silence:
			if !heard { // the server of the consumer may have died
				f.silences.Add(1)
				a.replicator.requestCheck()
			}
			heard = false
		case <-f.stop:
			return nil
		}
		for range len(f.inbox) {
			batch = append(batch, <-f.inbox)
		}
		for i := range batch {
			if err := f.parse(&batch[i]); err != nil {
				return err
			}
			if a.replicator.opts.AroundEvent == nil {
				continue
			}
			if err := a.receiveThroughHook(batch[i]); err != nil {
				return err
			}
		}
	}
}
