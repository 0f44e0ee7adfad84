package consumer

import (
	"fmt"
	"strconv"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// sendNext offers the next entry to the waiting clients, and reports whether there was both an
// entry and a client. Redeliveries come first, and MaxAckPending does not hold them back.
func (c *Consumer) sendNext() (offered bool, err error) {
	if len(c.waiting) == 0 {
		// A client may not come for a long time, and unread revisions must not fill the memory.
		return false, c.cursor.watch.Skip(true)
	}
	if c.window.isFull() {
		return false, nil
	}
	if c.ledger.queue.Len() > 0 {
		c.cursor.scanDue = true
	}
	offered, err = c.redeliverNext()
	if offered || err != nil {
		return offered, err
	}
	if c.atMaxAckPending() {
		c.cursor.scanDue = true // for when a slot becomes free
		return false, nil
	}
	return c.deliverNext()
}

// deliverNext offers the next entry that has not been delivered yet.
func (c *Consumer) deliverNext() (offered bool, err error) {
	e, ok, err := c.takeEntry()
	if err != nil {
		return false, err
	}
	if !ok {
		c.finishNoWaitRequests()
		return false, nil
	}
	c.cursor.scanDue = true
	if !c.send(&e, 1) {
		c.cursor.putBack(e)
		return true, nil
	}
	c.Last = e.Revision
	if c.needsAcks() {
		d := &delivery{Key: e.Key, Revision: e.Revision, Sequence: c.Sent, Count: 1, expires: e.Expires}
		c.ledger.add(d)
		c.startAckWait(d)
	}
	return true, nil
}

// send sends the count-th delivery of an entry. It returns false if no client can take it.
func (c *Consumer) send(e *kv.Entry, count uint64) bool {
	m := broker.Message{Subject: streamcfg.SubjectOf(e.Bucket, e.Key), Reply: c.ackSubject(e, count)}
	if !c.config.HeadersOnly {
		m.Body = message.BodyOf(e)
	}
	isReplica := c.config.Metadata[onserver.PastKey] != "" // it tells entries from heartbeats
	if c.isPull() || !isReplica && onserver.Header(e.Headers).HasHeartbeatStatus() {
		e = message.WithoutStatus(e, m.Body)
	}
	lines := message.AppendLines(nil, c.set.bucket, e)
	if annotation := c.annotate(e); annotation != "" {
		lines = message.AppendLine(lines, onserver.PastHeader, annotation)
	}
	if c.config.HeadersOnly {
		lines = fmt.Appendf(lines, "Nats-Msg-Size: %d\r\n", e.Size)
	}
	m.Header = message.WholeHeader(lines)
	if !c.serveRequest(&m) {
		return false
	}
	c.Sent++
	c.lastDelivery = c.now
	c.markDirty()
	return true
}

// annotate returns what the engine knows of the revisions before an entry, if the client has asked
// for that.
func (c *Consumer) annotate(e *kv.Entry) string {
	if c.config.Metadata[onserver.PastKey] == "" {
		return ""
	}
	previous := c.Last
	if c.Sent == 0 { // the consumer may have skipped revisions when it started
		previous = max(c.config.OptStartSeq, 1) - 1
	}
	return inside.KV.EngineOf(c.set.bucket).Annotate(e.Key, e.Revision, previous)
}

// ackSubject returns the reply subject of a delivery, from which clients read its metadata:
//
//	$JS.ACK.<stream>.<consumer>.<count>.<revision>.<sequence>.<time>.<pending>
func (c *Consumer) ackSubject(e *kv.Entry, count uint64) string {
	subject := make([]byte, 0, 128)
	subject = append(subject, "$JS.ACK."...)
	subject = append(subject, c.set.stream...)
	subject = append(subject, '.')
	subject = append(subject, c.Name...)
	for _, n := range [...]uint64{count, e.Revision, c.Sent + 1, uint64(e.Created.UnixNano()), e.Delta} {
		subject = append(subject, '.')
		subject = strconv.AppendUint(subject, n, 10)
	}
	return string(subject)
}
