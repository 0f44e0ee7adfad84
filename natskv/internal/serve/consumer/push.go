package consumer

import (
	"fmt"
	"math"
	"time"

	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// bind starts or pauses a push consumer, depending on whether its deliver subject has a subscriber.
// With a DeliverGroup only members of that queue group count, and without one only plain
// subscribers. Wildcard subscriptions never count, because clients use them for other responses.
func (c *Consumer) bind() {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.wakeUp()
	if c.stopped || c.isPull() {
		return
	}
	cfg := &c.config
	hasSubscriber := c.set.registry.clients.HasQueueGroup(cfg.DeliverSubject, cfg.DeliverGroup)
	isBound := len(c.waiting) > 0
	switch {
	case hasSubscriber && !isBound:
		c.cursor.scanDue = true
		c.waiting = []*request{{
			reply:         cfg.DeliverSubject,
			remaining:     math.MaxInt,
			heartbeat:     cfg.IdleHeartbeat,
			nextHeartbeat: time.Now().Add(cfg.IdleHeartbeat),
		}}
	case !hasSubscriber && isBound:
		c.waiting = nil
		c.lastActivity = time.Now()
	}
}

// A window is the flow control of a push consumer. When it is half full, the client receives a
// flow control request, to which it responds once it has processed all earlier messages.
type window struct {
	inFlight  int    // bytes that the client has not confirmed
	requested int    // how many of them the open request covers; 0 if there is none
	requestID uint64 // of the latest request
}

const windowSize = 4 << 20

func (w *window) isFull() bool { return w.inFlight > windowSize }

// applyFlowControl accounts for sent bytes, and sends a flow control request if one is due.
func (c *Consumer) applyFlowControl(r *request, size int) {
	if !c.config.FlowControl {
		return
	}
	w := &c.window
	w.inFlight += size
	if w.requested > 0 || w.inFlight < windowSize/2 {
		return
	}
	w.requested = w.inFlight
	w.requestID++
	m := broker.Status(r.reply, "100 FlowControl Request")
	m.Reply = c.flowControlSubject()
	c.sendTo(r, m)
}

// flowControlSubject returns the reply subject of the latest flow control request.
func (c *Consumer) flowControlSubject() string {
	return fmt.Sprintf("$JS.FC.%s.%s.%d", c.set.stream, c.Name, c.window.requestID)
}

// FlowControl handles the response to a flow control request.
func (c *Consumer) FlowControl(subject string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if subject != c.flowControlSubject() {
		return
	}
	c.window.inFlight -= c.window.requested
	c.window.requested = 0
	c.wakeUp()
}
