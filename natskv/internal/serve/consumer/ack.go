package consumer

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/serve/advisory"
)

// A Receipt identifies one delivery of an entry. Clients return it in the subject of an
// acknowledgement.
type Receipt struct {
	Revision uint64
	Sequence uint64 // among all deliveries of the consumer
	Count    uint64 // among the deliveries of this entry
}

// Acknowledge handles a client's response to a delivery: an ACK, NAK, TERM or "in progress". It
// reports whether the client is to receive a confirmation.
func (c *Consumer) Acknowledge(r Receipt, body string) (confirm bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || !c.needsAcks() || r.Revision > c.Last {
		return false
	}
	c.lastActivity = time.Now()
	unacked, isUnacked := c.ledger.find(r.Revision)
	switch {
	case body == "", body == "+ACK", body == "+OK":
		c.accept(r.Revision, unacked)
	case strings.HasPrefix(body, "+TERM"):
		c.accept(r.Revision, unacked)
		c.advise(advisory.Terminated, r, argument(body, "+TERM"))
	case strings.HasPrefix(body, "-NAK") && isUnacked:
		c.advise(advisory.Nak, r, "")
		c.redeliverAfter(unacked, parseDelay(argument(body, "-NAK")))
	case body == "+WPI" && isUnacked:
		c.extendAckWait(unacked)
	}
	c.markDirty()
	c.wakeUp()
	return true
}

func argument(body, verb string) string { return strings.TrimSpace(body[len(verb):]) }

// parseDelay parses the delay of a NAK, such as "5s" or {"delay": 5000000000}. Anything else means
// no delay.
func parseDelay(argument string) time.Duration {
	var options struct {
		Delay time.Duration `json:"delay"`
	}
	if json.Unmarshal([]byte(argument), &options) == nil {
		return options.Delay
	}
	delay, _ := time.ParseDuration(argument)
	return delay
}

// accept records that a revision is processed. With AckAll, that includes all earlier revisions.
// unacked is the unacknowledged delivery of the revision, or nil.
func (c *Consumer) accept(revision uint64, unacked *delivery) {
	c.Floor.Last = new(c.lastActivity.UTC())
	if d := c.ledger.exceeded[revision]; d != nil {
		c.ledger.remove(d)
	}
	if c.config.AckPolicy != jetstream.AckAllPolicy {
		if unacked != nil {
			c.settle(unacked)
		}
		return
	}
	for {
		d, ok := c.ledger.unacked.Min()
		if !ok || d.Revision > revision {
			return
		}
		c.settle(d)
	}
}

// settle removes an entry that needs no acknowledgement any more, and advances the floor. The floor
// never passes an unacknowledged entry.
func (c *Consumer) settle(d *delivery) {
	c.ledger.remove(d)
	oldest, ok := c.ledger.unacked.Min()
	switch {
	case !ok:
		c.setFloor(c.Sent, c.Last)
	case oldest.Revision < d.Revision:
	case c.config.AckPolicy == jetstream.AckAllPolicy:
		c.setFloor(d.Sequence, d.Revision)
	case d.Sequence == c.Floor.Consumer+1:
		c.setFloor(oldest.Sequence-1, oldest.Revision-1)
	}
}

func (c *Consumer) setFloor(sequence, revision uint64) {
	c.Floor.Consumer = sequence
	c.Floor.Stream = revision
}

// atMaxAckPending reports whether new entries have to wait for acknowledgements.
func (c *Consumer) atMaxAckPending() bool {
	if !c.hasNoFreeSlot() {
		return false
	}
	c.recheckPeriodically()
	return c.hasNoFreeSlot()
}

// hasNoFreeSlot is atMaxAckPending without the search for removed entries.
func (c *Consumer) hasNoFreeSlot() bool {
	limit := c.config.MaxAckPending
	return limit > 0 && c.ledger.unacked.Len() >= limit
}
