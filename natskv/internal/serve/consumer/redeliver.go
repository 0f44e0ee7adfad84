package consumer

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/advisory"
	"github.com/revkv/kv/natskv/internal/serve/message"
)

// An unacknowledged entry joins the redelivery queue when
//
//   - AckWait, or its step of BackOff, has passed since its delivery or the last "in progress",
//   - a client rejects it with a NAK, and the delay of the NAK has passed, or
//   - an update changes the deliver subject.
//
// It is redelivered when it is first in the queue and a client is ready. After MaxDeliver deliveries,
// the consumer gives up on it instead: when its timer expires, or else when it is first in the queue.
// An entry that has left the bucket is never redelivered: see removal.go.

// ackWait returns how long a client has to acknowledge the latest delivery of an entry.
func ackWait(cfg *jetstream.ConsumerConfig, d *delivery) time.Duration {
	if steps := uint64(len(cfg.BackOff)); steps > 0 {
		return cfg.BackOff[min(d.Count, steps)-1]
	}
	return cfg.AckWait
}

func (c *Consumer) startAckWait(d *delivery) {
	c.ledger.schedule(d, time.Now().Add(ackWait(&c.config, d)))
}

// extendAckWait restarts the timer of an entry. That is too late once the entry is in the queue.
func (c *Consumer) extendAckWait(d *delivery) {
	if !d.isQueued() {
		c.startAckWait(d)
	}
}

// redeliverAfter handles a NAK.
func (c *Consumer) redeliverAfter(d *delivery, delay time.Duration) {
	switch {
	case delay > 0:
		c.ledger.schedule(d, time.Now().Add(delay))
	case !d.isQueued():
		c.ledger.enqueue(d)
	}
}

// adjustAckWaits applies a new AckWait or BackOff to the running timers.
func (c *Consumer) adjustAckWaits(old *jetstream.ConsumerConfig) {
	now := time.Now()
	for _, d := range items(c.ledger.timers) {
		due := d.Due.Add(ackWait(&c.config, d) - ackWait(old, d))
		if due.Before(now) {
			due = now
		}
		c.ledger.schedule(d, due)
	}
}

// redeliverAll makes every unacknowledged entry due.
func (c *Consumer) redeliverAll() {
	now := time.Now()
	for _, d := range items(c.ledger.timers) {
		c.ledger.schedule(d, now)
	}
}

// expireAckWaits moves the entries whose timers have expired to the redelivery queue.
func (c *Consumer) expireAckWaits() {
	for {
		d, ok := c.ledger.timers.Min()
		if !ok || !c.isDue(d.Due) {
			return
		}
		if c.reachesMaxDeliver(d.Count) {
			c.giveUp(d)
		} else {
			c.ledger.enqueue(d)
		}
	}
}

// redeliverNext offers the first entry of the redelivery queue to the waiting clients, and reports
// whether there was one.
func (c *Consumer) redeliverNext() (offered bool, err error) {
	for {
		d, ok := c.ledger.queue.Min()
		if !ok {
			return false, nil
		}
		if c.reachesMaxDeliver(d.Count) {
			c.giveUp(d)
			continue
		}
		e, err := message.EntryAt(context.Background(), c.set.bucket, d.Key, d.Revision)
		if errors.Is(err, jserr.ErrNoMessage) {
			c.forgetRemoved(d)
			continue
		}
		if err != nil {
			return false, err
		}
		e.Delta = c.estimatePending(c.position())
		if c.send(&e, d.Count+1) {
			d.Count++
			c.startAckWait(d)
		} else {
			c.ledger.enqueue(d) // at the end, so that an entry above a request's size limit blocks no others
		}
		return true, nil
	}
}

func (c *Consumer) reachesMaxDeliver(count uint64) bool {
	return c.config.MaxDeliver > 0 && count >= uint64(c.config.MaxDeliver)
}

// giveUp stops redelivering an entry. The entry is not acknowledged, so the floor does not move.
func (c *Consumer) giveUp(d *delivery) {
	c.ledger.markExceeded(d)
	c.advise(advisory.MaxDeliveries, Receipt{Revision: d.Revision, Count: d.Count}, "")
	c.markDirty()
}
