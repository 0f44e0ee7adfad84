package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/store"
)

// This file closes holes in one round trip, however often a key is overwritten. A server answers a
// direct get of several messages while it stores none. So the cache at an exact revision, together
// with all later messages of such an answer, is the stream at the answer's last message:
//
//	exact at 4     feed: (5) 6 (7) 8 (9) 10     tail from 5: 6 7 8     exact at 8
//
// Any member may answer. One that lags proves an earlier revision, or none.

const (
	maxTailMessages = 4096
	maxTailBytes    = 4 << 20
	tailTimeout     = 500 * time.Millisecond

	// A request that proves nothing is repeated after a pause, which doubles.
	minTailPause = time.Millisecond
	maxTailPause = time.Second

	pendingHeader  = "Nats-Num-Pending"
	statusEndOfGet = "204"
)

var errNoTail = errors.New("the answer is not the whole tail of the stream")

// tails is the state of an applier that merges tails.
type tails struct {
	holeOpened chan struct{} // wakes closeHoles
	offered    chan struct{} // wakes the feed after offer

	tail        []delivery // see offer
	tailsFailed bool       // the last request had no response, as without the permission
}

// closeHoles fetches a tail whenever a hole is open, until ctx is done. If that fails, holes close
// as in any other replica.
func (s *session) closeHoles(ctx context.Context) {
	a := s.applier
	var pause time.Duration
	for ctx.Err() == nil {
		from, open := a.openHole()
		if !open {
			select {
			case <-a.holeOpened:
			case <-ctx.Done():
			}
			pause = 0
			continue
		}
		tail, err := fetchTail(ctx, s.js, s.link.stream, from)
		a.offer(tail, err)
		if err == nil {
			pause = 0
			continue
		}
		pause = min(max(2*pause, minTailPause), maxTailPause)
		_ = sleep(ctx, pause)
	}
}

// openHole reports whether a tail is needed, and from which revision.
func (a *applier) openHole() (from uint64, open bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	g := &a.holes
	return g.closed + 1, g.closed < g.received && a.tail == nil && a.served && a.streaming && a.stream.AllowDirect
}

// hasTails reports whether a writer can expect a tail to close a hole soon.
func (a *applier) hasTails() bool {
	return a.replicator.isOwned() && a.stream.AllowDirect && !a.tailsFailed
}

// fetchTail returns all messages from a revision on that a stream held at one moment.
func fetchTail(ctx context.Context, js jetstream.JetStream, stream string, from uint64) ([]delivery, error) {
	nc := js.Conn()
	sub, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Unsubscribe() }() // it only fails if the connection is closed
	request := fmt.Appendf(nil, `{"seq":%d,"batch":%d,"max_bytes":%d}`, from, maxTailMessages, maxTailBytes)
	if err := nc.PublishRequest(APIPrefix(js.Options())+".DIRECT.GET."+stream, sub.Subject, request); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, tailTimeout)
	defer cancel()
	r := tailReader{stream: stream, from: from, previous: "0"}
	for {
		m, err := sub.NextMsgWithContext(ctx)
		if err != nil {
			return nil, err
		}
		complete, err := r.add(m)
		if err != nil {
			return nil, err
		}
		if complete {
			return r.tail, nil
		}
	}
}

// A tailReader checks the response to a direct get of several messages.
type tailReader struct {
	stream   string
	from     uint64
	previous string // the revision of the last message
	tail     []delivery
}

// add takes the next message of the response, and reports whether the tail is complete.
func (r *tailReader) add(m *nats.Msg) (complete bool, err error) {
	take := func(name string) string { return takeLast(m.Header, name) }
	if take(jetstream.LastSequenceHeader) != r.previous { // a message was lost, or there is none
		return false, errNoTail
	}
	pending := take(pendingHeader)
	origin := take(jetstream.StreamHeader)
	if origin == "" && m.Header.Get(statusHeader) == statusEndOfGet && pending == "0" && len(r.tail) > 0 {
		return true, nil
	}
	r.previous = take(jetstream.SequenceHeader)
	revision, _ := strconv.ParseUint(r.previous, 10, 64)
	created, err := time.Parse(time.RFC3339Nano, take(jetstream.TimeStampHeaer))
	if origin != r.stream || revision < r.from || err != nil { // a mirror can answer too
		return false, errNoTail
	}
	m.Subject = take(jetstream.SubjectHeader)
	r.tail = append(r.tail, delivery{msg: m, revision: revision, created: created.UnixNano()})
	return false, nil
}

// takeLast removes the value that a server has appended to a header, and returns it.
func takeLast(h nats.Header, name string) string {
	values := h[name]
	if len(values) == 0 {
		return ""
	}
	if h[name] = values[:len(values)-1]; len(values) == 1 {
		delete(h, name)
	}
	return values[len(values)-1]
}

// offer keeps the result of fetchTail until the feed has passed it, so that the cache also gets the
// messages that only the feed has seen.
func (a *applier) offer(tail []delivery, err error) {
	a.mu.Lock()
	a.tail = tail
	a.tailsFailed = err != nil && !errors.Is(err, errNoTail)
	a.mu.Unlock()
	signal(a.offered)
}

// mergeTail adds the messages of a tail that the feed has missed, and closes the holes up to its
// end.
func (a *applier) mergeTail() error {
	g, tail := &a.holes, a.tail
	if tail == nil || tail[len(tail)-1].revision > g.received {
		return nil
	}
	a.tail = nil
	last := tail[len(tail)-1].revision
	if last <= g.closed || last < g.released {
		return nil
	}
	for i := range tail {
		if ok, err := a.insert(&tail[i]); !ok {
			return err
		}
	}
	g.close(last)
	at, _ := a.findPending(last + 1)
	for ; at < len(a.pending) && a.pending[at].Revision == g.closed+1; at++ {
		g.close(g.closed + 1)
	}
	g.hot = false
	return nil
}

// insert adds a message of a tail unless the feed has delivered it. It is not ok if the cache has
// already passed the message, so that a later tail must bring its successor.
func (a *applier) insert(d *delivery) (ok bool, err error) {
	at, found := a.findPending(d.revision)
	if found || d.revision <= a.holes.closed {
		return true, nil
	}
	r, err := a.decode(d)
	switch {
	case err != nil:
		return false, err
	case r.unstorable:
		return true, nil
	case d.revision <= a.holes.released:
		return slices.Contains(a.local.KeyRevisions(r.Key), d.revision), nil
	}
	a.pending = slices.Insert(a.pending, at, store.Replayed{Record: r.Record})
	a.pendingBytes += r.Len() + recordOverhead
	return true, nil
}

func (a *applier) findPending(revision uint64) (at int, found bool) {
	return slices.BinarySearchFunc(a.pending, revision, func(r store.Replayed, revision uint64) int {
		return cmp.Compare(r.Revision, revision)
	})
}
