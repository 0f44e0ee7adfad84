package replica

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/follow/removal"
)

// This file queries the stream through temporary consumers. Direct gets would be cheaper, but any
// cluster member answers them, so "not found" proves nothing, and their replies can exceed
// max_payload.

const (
	// leaderAttempts is how many consumers a query creates until one is on the stream's leader.
	// The server places them at random; with five members, all miss in one of 1,000 queries.
	leaderAttempts = 32

	// maxLimit is the largest limit of a listing. Flow control stops a longer one about as soon.
	maxLimit = 8192

	// codeLimitTooHigh rejects a MaxAckPending above that of the server, the account or the stream.
	codeLimitTooHigh jetstream.ErrorCode = 10121
)

var (
	errNoLeader = errors.New("no consumer could be placed on the stream's leader")
	errAtLimit  = errors.New("the listing has reached its limit")
)

// A listing asks for the headers of the messages in a range of revisions.
type listing struct {
	from, to    uint64   // the stream's leader must have reached to
	keys        []string // unless nil, the messages of other keys need not be visited
	limit       int      // of the messages that the server sends at first; 0 for all that the local bucket holds
	needsLeader bool     // another member may still hold removed messages
	needsRead   bool     // only a message or a heartbeat ends the listing: see lacksEndOfBatch

	// visit is called for each message, in order, and may be called for one beyond the range. It
	// returns whether the listing continues.
	visit func(d *delivery, onLeader bool) (more bool, err error)
}

// list runs a listing. A revision of the range that it does not visit is gone, even if a lagging
// member has served it. The pending count of a message can be too low during a write, so only a
// revision ends a listing, which can be that of a heartbeat.
func (s *session) list(ctx context.Context, l listing) error {
	// A consumer has no last revision, but pauses when too many messages are unacknowledged.
	enough := 0
	if expected := s.engine().CountHeld(l.from-1, l.to); expected < maxLimit && l.keys == nil {
		enough = expected + 1
	}
	l.limit = cmp.Or(l.limit, enough)
	visit := l.visit
	l.visit = func(d *delivery, onLeader bool) (bool, error) {
		l.from = d.revision + 1
		return visit(d, onLeader)
	}
	return s.withSlot(ctx, func() error {
		for {
			err := s.listOnce(ctx, l)
			switch {
			case err == errAtLimit && l.limit < enough:
				l.limit = enough
			case l.limit > 0 && (err == errAtLimit || errors.Is(err, &jetstream.APIError{ErrorCode: codeLimitTooHigh})):
				l.limit = 0
			case l.keys != nil && !s.lacksFilters && rejectsFilters(err):
				s.lacksFilters = true
			default:
				return err
			}
		}
	})
}

// listingConfig returns the configuration of a new consumer for a listing.
func (s *session) listingConfig(l listing) jetstream.ConsumerConfig {
	cfg := s.pushConfig(l.from, onserver.ListHeartbeat)
	cfg.HeadersOnly = true
	cfg.Metadata = nil // a listing needs no annotations
	if l.keys != nil && !s.lacksFilters {
		setFilters(&cfg, s.filtersOf(l.keys))
	}
	if l.limit > 0 {
		cfg.AckPolicy = jetstream.AckExplicitPolicy
		cfg.AckWait = maxRequestTime
		cfg.MaxAckPending = l.limit
	}
	return cfg
}

func (s *session) listOnce(ctx context.Context, l listing) error {
	c, err := s.place(l.needsLeader, func() (*consumer, error) {
		return s.openPush(ctx, s.listingConfig(l))
	})
	if err != nil {
		return err
	}
	defer s.discard(c)
	if c.pending == 0 && !l.needsRead && s.hasReached(c, l.to) {
		return nil
	}
	return s.readListing(ctx, c, l)
}

// hasReached reports whether the server that hosts c is known to have stored a revision. Being on the
// leader is not enough: it may have been deposed since s.info was read, and may lack revisions that
// the feed has received from another server.
func (s *session) hasReached(c *consumer, revision uint64) bool {
	return !isReplicated(s.info) || c.onLeader && revision <= s.info.State.LastSeq
}

func (s *session) readListing(ctx context.Context, c *consumer, l listing) error {
	watchdog := time.NewTicker(watchdogInterval)
	defer watchdog.Stop()
	advanced := time.Now()
	for position := uint64(0); ; {
		var d delivery
		select {
		case d = <-c.inbox:
		case <-watchdog.C:
			isOverdue := s.link.isOverdue(advanced, s.link.requestTimeout()) && !s.link.wasBlocked(ctx)
			if isOverdue || time.Since(advanced) > maxRequestTime {
				return s.link.explain(opFlowControl, errNoResponse)
			}
			continue
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := c.parse(&d); err != nil {
			return err
		}
		if !d.control && d.revision >= l.from {
			if more, err := l.visit(&d, c.onLeader); !more || err != nil {
				return err
			}
		}
		if d.revision >= l.to {
			return nil
		}
		if c.limit > 0 && c.delivered >= c.limit {
			return errAtLimit
		}
		if d.revision > position {
			position = d.revision
			advanced = time.Now()
		}
	}
}

// hasMessageAfter reports whether the stream holds a message of the replica's keys after a revision.
func (s *session) hasMessageAfter(ctx context.Context, revision uint64) (found bool, err error) {
	err = s.list(ctx, listing{
		from:      revision + 1,
		to:        s.info.State.LastSeq,
		needsRead: s.lacksEndOfBatch(),
		visit: func(*delivery, bool) (bool, error) {
			found = true
			return false, nil
		},
	})
	return found, err
}

// countMessages counts the messages from a revision on. It uses a pull consumer from which nothing
// is pulled, so its traffic does not depend on the result.
func (s *session) countMessages(ctx context.Context, from uint64, needsLeader bool) (result removal.Count, err error) {
	open := func() (*consumer, error) {
		cfg := s.consumerConfig(from)
		c := &consumer{name: cfg.Name, link: s.link}
		return c, s.create(ctx, c, func(ctx context.Context) (*jetstream.ConsumerInfo, error) {
			created, err := s.stream.CreateConsumer(ctx, cfg)
			if err != nil {
				return nil, err
			}
			result.At = created.CachedInfo().TimeStamp.UnixNano()
			return created.CachedInfo(), nil
		})
	}
	err = s.withSlot(ctx, func() error {
		c, err := s.place(needsLeader, open)
		if err != nil {
			return err
		}
		s.discard(c)
		result.Messages = c.pending
		result.OnLeader = c.onLeader
		return nil
	})
	return result, err
}

// place opens consumers until one is on the leader, if that is needed.
func (s *session) place(needsLeader bool, open func() (*consumer, error)) (*consumer, error) {
	for range leaderAttempts {
		c, err := open()
		if err != nil {
			return nil, err
		}
		if c.onLeader || !needsLeader {
			return c, nil
		}
		s.discard(c)
	}
	return nil, errNoLeader
}

// withSlot runs a query. If the server allows no further consumer, the feed gives up its own for
// the duration of the query.
func (s *session) withSlot(ctx context.Context, query func() error) error {
	if err := s.pace(ctx); err != nil {
		return err
	}
	if s.feed == nil {
		return query()
	}
	if s.info.Config.MaxConsumers != 1 {
		if err := query(); !lacksSlot(err) {
			return err
		}
	}
	s.stopFeed()
	if err := query(); err != nil {
		return err
	}
	return s.startFeed(ctx)
}
