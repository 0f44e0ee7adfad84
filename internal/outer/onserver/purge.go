package onserver

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv/internal/base/subject"
)

// A purge names a stream and a revision, and has no guard. In a stream that was recreated or
// restored, that revision stands for another write. So purges are sent in rounds, each after a check
// of the stream, and never after a reconnect that the check has not seen.

// PurgesPerCheck is the size of a round, which is all that can reach a successor of the bucket.
const PurgesPerCheck = 32

var errReconnected = errors.New("the connection was interrupted")

// A Marker is the newest revision of a deleted key.
type Marker struct {
	Key      string
	Revision uint64
	Created  time.Time
	Stays    bool // only the older messages are purged
}

// IsPattern reports whether a purge would take the key for a pattern, or reject it. A client that
// does not check keys can write one such as "user.*".
func (m Marker) IsPattern() bool { return subject.CheckForeignKey(m.Key) != "" }

// limit returns the first revision that the purge spares.
func (m Marker) limit() uint64 {
	if m.Stays {
		return m.Revision
	}
	return m.Revision + 1
}

// A Purger removes deleted keys from a stream.
type Purger struct {
	stream *Stream
	listed *info // from before the markers were listed

	isReadDenied bool
}

// NewPurger returns a purger for the markers that are listed after the call.
func NewPurger(ctx context.Context, s *Stream) (*Purger, error) {
	listed, err := s.info(ctx)
	if err != nil {
		return nil, err
	}
	return &Purger{stream: s, listed: listed}, nil
}

// PurgeAll purges the keys of markers, except for patterns, and spares later writes. It returns for how
// many keys nothing is left to do, and stops after the first round with an error.
func (p *Purger) PurgeAll(ctx context.Context, markers []Marker) (n int, err error) {
	markers = slices.DeleteFunc(slices.Clone(markers), func(m Marker) bool {
		return m.IsPattern() || m.limit() <= 1 // a server takes that for no limit
	})
	if len(markers) == 0 {
		return 0, nil
	}
	slices.SortFunc(markers, func(x, y Marker) int { return cmp.Compare(x.Revision, y.Revision) })
	for round := range slices.Chunk(markers, PurgesPerCheck) {
		for len(round) > 0 {
			rest, err := p.purgeRound(ctx, round)
			n += len(round) - len(rest)
			if err != nil {
				return n, err
			}
			round = rest
		}
	}
	_, err = p.check(ctx) // the last round may have reached a successor
	return n, err
}

// purgeRound checks the stream, and purges the keys of markers. It returns those that are not done.
// Without an error, a reconnect has held them back.
func (p *Purger) purgeRound(ctx context.Context, round []Marker) (rest []Marker, failure error) {
	s := p.stream
	reconnects := s.Conn.CountReconnects()
	now, err := p.check(ctx)
	if err != nil {
		return round, err
	}
	needed, err := p.confirm(ctx, round, now)
	if err != nil {
		return round, err
	}
	errs := SendPurges(ctx, len(needed), s.timeout(ctx), func(ctx context.Context, i int) error {
		if !s.Conn.IsConnected() || s.Conn.CountReconnects() != reconnects { // the client would buffer it
			return errReconnected
		}
		request := map[string]any{"filter": s.Prefix + needed[i].Key, "seq": needed[i].limit()}
		return s.send(ctx, "STREAM.PURGE."+s.Name, request, nil)
	})
	for i, err := range errs {
		if err != nil {
			rest = append(rest, needed[i])
		}
		if err != nil && err != errReconnected {
			failure = err
		}
	}
	return rest, failure
}

// check returns a new info, or ErrReplaced if that shows another history.
func (p *Purger) check(ctx context.Context) (*info, error) {
	now, err := p.stream.info(ctx)
	if err != nil {
		return nil, err
	}
	if !now.identity().Matches(p.listed.identity()) || now.State.Last < p.listed.State.Last {
		return nil, ErrReplaced
	}
	return now, nil
}

// confirm returns the markers of a round that need a purge, or ErrReplaced. A restored stream passes
// the check once it has grown again. But a marker that it holds proves the history up to there.
func (p *Purger) confirm(ctx context.Context, round []Marker, now *info) ([]Marker, error) {
	const maxGets = 5 // most reach the stream, even if it has a mirror
	newest := round[len(round)-1]
	if p.isReadDenied || now.isUnwrittenSince(p.listed) && newest.Revision <= now.State.Last {
		return round, nil
	}
	for range maxGets {
		created, err := p.stream.timeOf(ctx, newest.Revision, now)
		switch {
		case err == ErrReadDenied:
			p.isReadDenied = true
			return round, nil
		case err != nil:
			return nil, err
		case created.Equal(newest.Created):
			return round, nil
		case !created.IsZero():
			return nil, ErrReplaced
		}
	}
	return p.findHeld(ctx, round, now)
}

// findHeld returns those of some markers that the stream holds, or ErrReplaced. Unlike a direct get, a
// listing proves that a marker is gone. It has then left nothing to purge.
func (p *Purger) findHeld(ctx context.Context, markers []Marker, now *info) (held []Marker, err error) {
	isReplaced := false
	q := Query{Pattern: ">", From: markers[0].Revision, MetaOnly: true}
	err = p.stream.list(ctx, q, now, func(m *Message) bool {
		for len(markers) > 0 && markers[0].Revision < m.Revision {
			markers = markers[1:]
		}
		if len(markers) > 0 && markers[0].Revision == m.Revision {
			isReplaced = !markers[0].Created.Equal(m.Created)
			held = append(held, markers[0])
			markers = markers[1:]
		}
		return len(markers) > 0 && !isReplaced
	})
	if isReplaced {
		return nil, ErrReplaced
	}
	return held, err
}

// SendPurges calls send concurrently for n purges, and returns their errors in order. They share the
// round trip, but a server executes one at a time. So each response restarts the timeout of the others.
func SendPurges(ctx context.Context, n int, timeout time.Duration, send func(ctx context.Context, i int) error) []error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	errSilent := errors.New("no response") // not DeadlineExceeded, which can be the cause of the caller's context
	silence := time.AfterFunc(timeout, func() { cancel(errSilent) })
	defer silence.Stop()
	errs := make([]error, n)
	var purges sync.WaitGroup
	for i := range n {
		purges.Go(func() {
			errs[i] = send(ctx, i)
			if errors.Is(errs[i], context.Canceled) && context.Cause(ctx) == errSilent {
				errs[i] = context.DeadlineExceeded
			}
			silence.Reset(timeout)
		})
	}
	purges.Wait()
	return errs
}
