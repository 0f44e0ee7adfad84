package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// messageIDLength gives an ID 100 random bits.
const messageIDLength = 20

// After these errors of delivery.send, no stream has received the messages.
var (
	errDisconnected = errors.New("the connection is interrupted")
	errNoStream     = errors.New("no stream accepts the subject of the key")
)

// A delivery stores the writes of one attempt at most once.
//
// An attempt can take several sends: after a rejection, with a new plan, and after a lost response.
// An earlier send can still be stored while a later one is under way. All sends therefore have the
// same message ID, which the server uses to discard duplicates. The delivery also registers the ID
// with the replicator, whose receipt tells whether the feed has seen the commit. resolve.go and
// rejection.go rely on both.
//
// Several messages are sent as an atomic batch, in which only the last message asks for a response.
// Each send is a new batch, whose ID is the message ID with the number of the send:
//
//	send 1   a (message ID x, batch x-1)   b (batch x-1, commit)   no response
//	send 2   a (message ID x, batch x-2)   b (batch x-2, commit)   stored as 8 and 9
//
// With one replica, the last message has an ID of its own: see torn.go.
type delivery struct {
	*plan                   // of the last send; nil before the first
	awaited context.Context // done when no caller waits for the outcome of a send
	id      string
	timeout time.Duration // for a response, which a commit awaits even after its context is done
	sent    int
	futile  int      // how many probes and resends were rejected for a cause that may last
	exposed exposure // as of the last send
	whole   bool     // a probe has found the ID of the last message: see torn.go

	// failedGuard is the rejection of a resend by a guard, or nil. An earlier send that is still in
	// flight will fail that guard too.
	failedGuard error

	// See rejection.go:
	disputed   bool                // a send was rejected, but may be stored
	unanswered bool                // a send may still be in flight
	rejection  *jetstream.APIError // of the last send, or nil
	sentAfter  uint64              // the connection's count of reconnects at the last send

	// From before the first send:
	began      time.Time
	serverTime int64  // a lower bound of the server's time
	server     string // the ID of the connection's server, which a restart changes
	known      error  // the last error of the connection
	reconnects uint64 // of the connection
	removals   uint64 // see bucket.announcedRemovals
}

// begin records the state before the first send, and makes the replicator look for the commit.
func (d *delivery) begin(b *bucket) {
	d.id = rand.Text()[:messageIDLength]
	d.timeout = firstTimeout
	d.began = time.Now()
	d.serverTime = b.engine().Now()
	d.server = b.remote.nc.ConnectedServerId()
	d.known = b.remote.nc.LastError()
	d.reconnects = b.remote.nc.Stats().Reconnects
	d.removals = b.announcedRemovals()
	b.replicator.Expect(d.id)
}

// end releases the receipt, if anything was sent.
func (d *delivery) end() {
	if d.plan != nil {
		d.bucket.replicator.Forget(d.id)
	}
}

// deliver stores the messages of a plan atomically and at most once, and returns the last revision.
// After any error other than kv.ErrOutcomeUnknown, the messages are not stored and never will be.
// The exception is a disputed delivery, for which the caller must use settleDispute before it gives
// up.
func (d *delivery) deliver(ctx context.Context, p *plan) (last uint64, err error) {
	b := p.bucket
	if len(p.messages) > 1 {
		select {
		case b.batches <- struct{}{}:
			defer func() { <-b.batches }()
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	if err := b.remote.beginSending(); err != nil {
		return 0, err
	}
	defer b.remote.sending.Done()
	if d.plan == nil {
		d.begin(b)
	} else if first := d.receipt().First; first != 0 {
		return d.confirmWhole(d.awaited, first)
	}
	d.plan = p
	d.failedGuard = nil
	for key := range p.rollups { // see wasOverwrittenAnyway
		b.replicator.AwaitSuccessor(d.id, streamcfg.SubjectOf(b.name, key))
	}
	// The ID is on the first message. On a later one, the guard of an earlier message could reject
	// a duplicate of the commit before the server has recognized it.
	p.messages[0].Header.Set(jetstream.MsgIDHeader, d.id)
	last, err = d.send()
	d.rejection, _ = errors.AsType[*jetstream.APIError](err)
	if errors.Is(err, errNoResponse) {
		b.remote.Log.Warn("cluster: a commit has no response", "bucket", b.name)
	}
	if errors.Is(err, errNoResponse) || hasCode(err, jserr.CodeBatchDuplicateID, codeIDInFlight) {
		d.unanswered = true
		last, err = d.resolve(d.awaited)
		d.disputed = true // the rejection of a later send can concern the commit itself
	}
	d.disputed = d.disputed || d.isDisputable(err)
	return last, err
}

// send sends the messages once.
func (d *delivery) send() (last uint64, err error) {
	nc := d.bucket.remote.nc
	if nc.IsClosed() || nc.IsDraining() {
		return 0, d.bucket.notWritten(nats.ErrConnectionClosed)
	}
	if !nc.IsConnected() || nc.Stats().Reconnects != d.checked {
		return 0, errDisconnected
	}
	d.sent++
	d.sentAfter = d.checked
	d.exposed = d.exposure()
	sent := time.Now()
	n := len(d.messages)
	if n > 1 {
		d.markBatch()
	}
	for _, m := range d.messages[:n-1] {
		if err := nc.PublishMsg(m); err != nil {
			return 0, d.bucket.notWritten(err)
		}
	}
	last, err = d.request(context.Background(), d.messages[n-1])
	if _, rejected := errors.AsType[*jetstream.APIError](err); rejected || err == nil {
		d.bucket.remote.roundTrips.Observe(time.Since(sent))
	}
	if err == nil {
		d.bucket.noteLatency(time.Since(sent))
	}
	if hasCode(err, jserr.CodeBatchIncomplete) {
		if denied := d.findDenial(); denied != nil {
			return 0, d.bucket.notWritten(denied)
		}
	}
	return last, err
}

// markBatch makes the messages a new atomic batch.
func (d *delivery) markBatch() {
	id := d.id + "-" + strconv.Itoa(d.sent)
	for i, m := range d.messages {
		m.Header.Set(replica.BatchIDHeader, id)
		m.Header.Set(replica.BatchSequenceHeader, strconv.Itoa(i+1))
	}
	d.messages[len(d.messages)-1].Header.Set(replica.BatchCommitHeader, "1")
	if d.mayTear() {
		d.addLastID()
	}
}

// request sends a message, and returns the revision in its acknowledgement.
func (d *delivery) request(ctx context.Context, m *nats.Msg) (revision uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	reply, err := d.bucket.remote.nc.RequestMsgWithContext(ctx, m)
	switch {
	case errors.Is(err, nats.ErrNoResponders):
		return 0, errNoStream
	case errors.Is(err, nats.ErrMaxPayload), errors.Is(err, nats.ErrBadSubject), errors.Is(err, nats.ErrBadHeaderMsg):
		return 0, d.bucket.notWritten(err)
	case err != nil:
		d.timeout = longer(d.timeout)
		return 0, errNoResponse
	}
	return parseAck(reply.Data)
}

func parseAck(data []byte) (revision uint64, err error) {
	var ack struct {
		Error *jetstream.APIError `json:"error"`
		Seq   uint64              `json:"seq"`
	}
	if json.Unmarshal(data, &ack) == nil && ack.Error != nil {
		return 0, ack.Error
	}
	if ack.Seq == 0 { // the response of another subscriber
		return 0, errNoResponse
	}
	return ack.Seq, nil
}

func (d *delivery) receipt() replica.Receipt { return d.bucket.replicator.Receipt(d.id) }

func (d *delivery) lastRevision(first uint64) uint64 { return first + uint64(len(d.messages)) - 1 }

// unknown returns kv.ErrOutcomeUnknown with a cause. A context of withGrace reports a cancellation
// even if the caller's deadline has passed, so the caller's own error replaces that cause.
func (d *delivery) unknown(cause any) error {
	if cause == context.Canceled && d.awaited.Err() != nil {
		cause = d.awaited.Err()
	}
	return outcomeUnknown(opWrite, d.bucket.name, cause)
}
