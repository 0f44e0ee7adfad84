package cluster

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// With one replica, nats-server stores a batch message by message, and checks its storage limits
// for each. At a limit, or on a full disk, it tears the batch: it keeps the first messages, and
// drops the others. It sends no response, unless it drops just the last message. So the commit's ID
// or a delivered message proves only that the first write of such a commit is stored. A healthy
// commit has an acknowledgement, which proves that all are stored.
//
// If the acknowledgement is late or lost, the delivery of the last message is proof too. But the
// feed of a busy server can lag beyond the caller's deadline. So the last message has an ID of its
// own, which the server remembers only if it has stored that message, and a probe asks for it.
//
// A server can forget that ID, and the message can be overwritten before its delivery. Without
// either proof, the cache catches up, and looks for a sign of a tear. Suppose that a commit of a, b
// and c begins at 8, and that the feed has missed the revisions in parentheses:
//
//	8 a   9 b                       torn: the stream ends too early
//	8 a   9 b   10 x                torn: revision 10 is another writer's
//	8 a   9 b   (10)   11 x         torn: c has no new revision
//	8 a   9 b   (10)   11 c         whole, or else the missing write would be overwritten by now
//
// The outcome of a torn commit is unknown, even for a participant of a group that has no write in
// the stored part, because a server that restarts can store the rest.

var errTorn = errors.New("the server has only some writes of the batch. With one replica, it drops the others if its disk " +
	"or a storage limit (max_file or max_mem) is full: make room, then read the keys and repair them")

// mayTear reports whether the server can store a part of the commit.
func (d *delivery) mayTear() bool { return len(d.messages) > 1 && !d.isReplicated() }

// lastID returns the message ID of the last message of a commit that can tear.
func (d *delivery) lastID() string { return d.id + "." }

// addLastID gives the last message its ID, unless the message would then exceed a size limit. The
// limit of a plain bucket counts headers, and a write that fits must not fail because of this ID.
func (d *delivery) addLastID() {
	limit := d.bucket.remote.nc.MaxPayload()
	if size := d.settings.stream.MaxMsgSize; size > 0 {
		limit = min(limit, int64(size))
	}
	m := d.messages[len(d.messages)-1]
	m.Header.Set(jetstream.MsgIDHeader, d.lastID())
	if int64(payloadSize(m)) > limit || headerSize(m) > maxHeaderSize {
		m.Header.Del(jetstream.MsgIDHeader)
	}
}

// isRejectedAsFull reports whether a storage limit has rejected the last message of the last send,
// which can follow the storing of all others.
func (d *delivery) isRejectedAsFull() bool {
	return d.mayTear() && d.rejection != nil && hasCode(d.rejection, codeNoResources, codeAccountFull)
}

// mayHidePart reports whether a full server may have stored a part that the feed has missed.
func (d *delivery) mayHidePart() bool { return d.isRejectedAsFull() && d.receipt().Missed > 0 }

// confirmWhole returns the last revision of a commit whose first write is stored, or
// kv.ErrOutcomeUnknown if it is torn. The server must have responded to the last send or to a later
// probe, so that it is no longer storing the commit. Like a send, it waits a moment beyond ctx.
func (d *delivery) confirmWhole(ctx context.Context, first uint64) (last uint64, err error) {
	b := d.bucket
	last = d.lastRevision(first)
	if !d.mayTear() || d.whole || d.receipt().Whole {
		return last, nil
	}
	ctx, cancel := withGrace(ctx)
	defer cancel()
	for {
		err := b.CatchUp(ctx) // which also lets the caller read the stored part
		exact := b.IsExact(b.replicator.Revision())
		lacksWrite := d.lacksWrite(first)
		switch {
		case d.receipt().Whole:
			return last, nil
		case d.isRejectedAsFull():
			return 0, d.unknown(errTorn)
		case err != nil:
			return 0, d.unknown(err)
		case !d.mayEndAt(last), lacksWrite && exact:
			return 0, d.unknown(errTorn)
		case !lacksWrite:
			return last, nil
		}
		_ = b.remote.pause(ctx, retryPause) // CatchUp reports an interruption
	}
}

// mayEndAt reports whether the feed has missed all revisions up to last that it has not delivered
// as a part of the commit.
func (d *delivery) mayEndAt(last uint64) bool {
	receipt := d.receipt()
	if receipt.First == 0 {
		return d.mayBeMissed()
	}
	return receipt.Reach >= last
}

// lacksWrite reports whether the cache has neither a write of the commit nor a later revision of
// its key, although the write cannot have expired or been evicted.
func (d *delivery) lacksWrite(first uint64) bool {
	_, now := d.bucket.replicator.ServerTime()
	evictedBefore := d.evictedBefore()
	for i := range d.writes {
		w, revision := &d.writes[i], first+uint64(i)
		mayBeGone := revision < evictedBefore || d.earliestDeadline(w) <= now.UnixNano()
		if !mayBeGone && d.bucket.replicator.NewestOf(w.Key) < revision {
			return true
		}
	}
	return false
}

// evictedBefore returns a bound below which revisions may have been evicted. Eviction takes the
// oldest revisions first.
func (d *delivery) evictedBefore() uint64 {
	if !d.settings.evicts() {
		return 0
	}
	for oldest := range d.bucket.engine().Held(0) {
		return oldest.Revision
	}
	return d.bucket.replicator.Revision() + 1
}
