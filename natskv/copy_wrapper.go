package natskv

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/natsgo"
)

// A source that wraps a bucket of the client must be read through its watchers, because it can change
// the entries. Their initial entries end by the server's count, which is too low while it trims a
// history. And a key that is overwritten before its turn lies beyond that end. So unless the first
// watch has had every message, further ones follow, until two in a row have been short.

const (
	// A server sends the entries of a short watch at once, whatever the pace of its reader.
	shortWatchBytes = 1 << 20
	entryOverhead   = 200
	shortWatches    = 2

	// maxGrowingWatches is how often a watch may be longer than the one before it.
	maxGrowingWatches = 2
)

var errOutpaced = errors.New("the source is written faster than it is copied, so a key may be missing")

// A watchedSource is the state of copySource.watched.
type watchedSource struct {
	jetstream.KeyValue
	from  uint64 // 0 for the newest entry of each key
	yield func(jetstream.KeyValueEntry, error) bool

	start    jetstream.StreamState // of the client's stream at the first entry; zero for any other bucket
	position uint64                // the last revision that was yielded
	received uint64                // entries up to the end of start
	hasEnded bool                  // all entries or an error were yielded, or the caller has left the loop
}

// watched yields the entries of a bucket that has no handle, from a revision on. With 0, it yields the
// newest entry of each key, without its value.
func (s *copySource) watched(ctx context.Context, from uint64) entries {
	return func(yield func(jetstream.KeyValueEntry, error) bool) {
		w := &watchedSource{KeyValue: s.KeyValue, from: from, yield: yield}
		size := w.watch(ctx, from)
		for short, growing := 0, 0; w.start.LastSeq > 0 && !w.hasEnded && short < shortWatches; {
			previous := size
			size = w.watch(ctx, w.position+1)
			switch {
			case w.hasEnded, size == 0:
				return
			case size <= shortWatchBytes && w.position >= w.start.LastSeq:
				short++
			case size > shortWatchBytes && size >= previous:
				short = 0
				growing++
			default:
				short = 0
			}
			if growing == maxGrowingWatches {
				yield(nil, errOutpaced)
				return
			}
		}
	}
}

// watch yields the initial entries of one watch, and returns their size.
func (w *watchedSource) watch(ctx context.Context, from uint64) (size int) {
	var opts []jetstream.WatchOpt
	if w.from == 0 {
		opts = append(opts, jetstream.MetaOnly())
	}
	if from > 0 {
		opts = append(opts, jetstream.ResumeFromRevision(from))
	}
	for e, err := range initialEntries(ctx, w.KeyValue, opts...) {
		if err == nil && w.position == 0 && natsgo.IsOfClient(e) {
			err = w.readStart(ctx)
		}
		if !w.yield(e, err) || err != nil {
			w.hasEnded = true
			break
		}
		size += len(e.Value()) + entryOverhead
		w.position = max(w.position, e.Revision())
		if e.Revision() <= w.start.LastSeq {
			w.received++
		}
		if w.hasAll() {
			w.hasEnded = true
			break
		}
	}
	return size
}

// readStart sets start if the wrapper returns the status of the client. It returns only the errors of
// a server, because a wrapper may refuse the call.
func (w *watchedSource) readStart(ctx context.Context) error {
	status, err := w.Status(ctx)
	if ofClient, ok := status.(*jetstream.KeyValueBucketStatus); ok && err == nil {
		w.start = ofClient.StreamInfo().State
	}
	if jserr.IsOfServer(err) {
		return err
	}
	return nil
}

// hasAll reports whether every message of start has been yielded, or every revision since w.from.
func (w *watchedSource) hasAll() bool {
	if w.from == 0 || w.start.LastSeq < w.from || w.position < w.start.LastSeq {
		return false
	}
	return w.received >= min(w.start.Msgs, w.start.LastSeq+1-w.from)
}
