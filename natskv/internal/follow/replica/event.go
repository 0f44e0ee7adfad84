package replica

import (
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/revkv/kv"
)

// An EventHook is a middleware around the delivery of an entry to a served local bucket. own means
// that a commit of the owner waits for the entry. Unless the hook calls do and returns nil, the
// feed is interrupted, and then resumes. ctx is done when the replicator stops.
type EventHook func(ctx context.Context, e kv.Entry, own bool, do func(context.Context) error) error

// receiveThroughHook passes a message to the applier, through Options.AroundEvent if it is an
// event. The applier ignores the message when it receives it again.
func (a *applier) receiveThroughHook(d delivery) error {
	a.replicator.Stir() // before the hook, which can delay the message
	e, isEvent := a.eventOf(d)
	if !isEvent {
		_, err := a.receive([]delivery{d})
		return err
	}
	r, received := a.replicator, false
	err := r.opts.AroundEvent(r.life, e, r.receipts.expects(d.msg.Header), func(context.Context) error {
		_, err := a.receive([]delivery{d})
		received = true
		return err
	})
	if err == nil && !received {
		return errMessagesLost
	}
	return err
}

// eventOf returns the entry of a new message for a served local bucket.
func (a *applier) eventOf(d delivery) (e kv.Entry, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if d.control || !a.served || d.revision <= a.holes.received {
		return e, false
	}
	d.msg = &nats.Msg{Subject: d.msg.Subject, Data: d.msg.Data, Header: maps.Clone(d.msg.Header)} // recordOf consumes headers
	r, err := a.layout.recordOf(&d, &a.source)
	if err != nil { // the applier reports it
		return e, false
	}
	_, value := r.Split()
	return kv.Entry{
		Bucket: a.replicator.opts.Bucket, Key: r.Key, Value: value, Size: len(value), Revision: r.Revision,
		Operation: kv.Operation(r.Operation.Kind()), Created: time.Unix(0, r.Created).UTC(),
	}, true
}
