package consumer

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A request is a client's demand for entries. A pull consumer has one per pull request: it receives
// entries, and a final status if they are fewer than it asked for. A push consumer has a single
// unlimited request while its deliver subject has a subscriber.
type request struct {
	server        *broker.Broker // nil for a push consumer, whose subscribers can be on any server
	reply         string
	remaining     int // entries
	maxBytes      int // of the remaining entries together; 0 if there is no limit
	served        bool
	noWait        bool
	expires       time.Time // zero if it does not expire
	heartbeat     time.Duration
	nextHeartbeat time.Time
}

// parseRequest parses a pull request, whose body is empty, a number of entries, or JSON. It also
// returns a request with an error, as the recipient of that error.
func parseRequest(server *broker.Broker, reply string, body []byte) (*request, error) {
	r := &request{server: server, reply: reply, remaining: 1}
	body = bytes.TrimSpace(body)
	if !bytes.HasPrefix(body, []byte("{")) {
		if n, err := strconv.Atoi(string(body)); err == nil {
			r.remaining = max(n, 1)
		}
		return r, nil
	}
	var fields struct {
		Batch     int           `json:"batch"`
		Expires   time.Duration `json:"expires"`
		MaxBytes  int           `json:"max_bytes"`
		NoWait    bool          `json:"no_wait"`
		Heartbeat time.Duration `json:"idle_heartbeat"`

		// These belong to priority groups, which are not supported.
		Group         string `json:"group"`
		MinPending    int64  `json:"min_pending"`
		MinAckPending int64  `json:"min_ack_pending"`
		Pin           string `json:"id"`
		Priority      int    `json:"priority"`
	}
	if err := json.Unmarshal(body, &fields); err != nil {
		return r, err
	}
	switch {
	case fields.Heartbeat > 0 && 2*fields.Heartbeat > fields.Expires:
		return r, errors.New("heartbeat value too large")
	case fields.MinPending != 0 || fields.MinAckPending != 0:
		return r, errors.New("Not a Overflow Priority consumer") //nolint:staticcheck // the message of nats-server
	case fields.Pin != "":
		return r, errors.New("Not a Pinned Client Priority consumer") //nolint:staticcheck // the message of nats-server
	}
	now := time.Now()
	r.remaining = max(fields.Batch, 1)
	r.maxBytes = max(fields.MaxBytes, 0)
	r.noWait = fields.NoWait
	r.heartbeat = fields.Heartbeat
	r.nextHeartbeat = now.Add(r.heartbeat)
	if fields.Expires > 0 {
		r.expires = now.Add(fields.Expires)
	}
	return r, nil
}

// isAbandoned reports whether the client of a pull request has unsubscribed or disconnected.
func (r *request) isAbandoned() bool { return r.server != nil && !r.server.HasSubscriber(r.reply) }

// Request handles a pull request that has arrived at server.
func (c *Consumer) Request(server *broker.Broker, m *broker.Message) {
	r, err := parseRequest(server, m.Reply, m.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped || m.Reply == "" {
		return
	}
	if status := c.checkRequest(r, m, err); status != "" {
		c.sendStatus(r, status)
		return
	}
	c.lastActivity = time.Now()
	if status := c.checkNoWait(r); status != "" {
		c.sendStatus(r, status)
		return
	}
	if len(c.waiting) >= c.config.MaxWaiting {
		c.dropRequests((*request).isAbandoned)
	}
	if len(c.waiting) >= c.config.MaxWaiting {
		if r.heartbeat == 0 { // a client with heartbeats would retry at once, in a busy loop
			c.sendStatus(r, "409 Exceeded MaxWaiting")
		}
		return
	}
	c.waiting = append(c.waiting, r)
	c.cursor.scanDue = true
	c.cursor.burst = 0
	c.wakeUp()
}

// checkRequest returns the status that rejects an invalid request, or "".
func (c *Consumer) checkRequest(r *request, m *broker.Message, parseErr error) string {
	cfg := &c.config
	switch {
	case !c.isPull():
		return "409 Consumer is push based"
	case jserr.CheckLevel(m.Get(jserr.LevelHeader)) != nil:
		return jserr.LevelStatus
	case parseErr != nil:
		return "400 Bad Request - " + parseErr.Error()
	case cfg.MaxRequestBatch > 0 && r.remaining > cfg.MaxRequestBatch:
		return fmt.Sprint("409 Exceeded MaxRequestBatch of ", cfg.MaxRequestBatch)
	case cfg.MaxRequestExpires > 0 && time.Until(r.expires) > cfg.MaxRequestExpires:
		return fmt.Sprint("409 Exceeded MaxRequestExpires of ", cfg.MaxRequestExpires)
	case cfg.MaxRequestMaxBytes > 0 && r.maxBytes > cfg.MaxRequestMaxBytes:
		return fmt.Sprint("409 Exceeded MaxRequestMaxBytes of ", cfg.MaxRequestMaxBytes)
	}
	return ""
}

// checkNoWait returns the status that completes a no-wait request at once, or "". That happens if
// there is no entry, even at MaxAckPending, or if earlier requests want more entries than there are.
func (c *Consumer) checkNoWait(r *request) string {
	if !r.noWait {
		return ""
	}
	if found, err := c.hasEntry(); !found && err == nil && c.ledger.queue.Len() == 0 {
		if r.expires.IsZero() {
			return "404 No Messages"
		}
		return ""
	}
	c.dropRequests((*request).isAbandoned)
	if len(c.waiting) == 0 {
		return ""
	}
	available := int(max(c.estimatePending(c.position()), uint64(len(c.cursor.ahead)))) + c.ledger.queue.Len()
	for _, earlier := range c.waiting {
		available -= earlier.remaining
		if available < 0 {
			return "408 Requests Pending"
		}
	}
	return ""
}

// sendTo sends a message to the client of a request, and reports whether a subscriber received it.
func (c *Consumer) sendTo(r *request, m *broker.Message) bool {
	if r.server != nil {
		return r.server.SendTo(r.reply, m) > 0
	}
	return c.set.registry.clients.Send(r.reply, m) > 0
}

func (c *Consumer) sendStatus(r *request, status string) { c.sendTo(r, broker.Status(r.reply, status)) }

// sendFinalStatus completes a request with a status that says how much the client has not received.
func (c *Consumer) sendFinalStatus(r *request, status string) {
	c.sendStatus(r, fmt.Sprintf("%s\r\nNats-Pending-Messages: %d\r\nNats-Pending-Bytes: %d", status, r.remaining, r.maxBytes))
}

// serveRequest sends an entry to the waiting requests in round-robin order. It returns false if
// none of them can take it.
func (c *Consumer) serveRequest(m *broker.Message) bool {
	size := len(m.Subject) + len(m.Reply) + len(m.Header) + len(m.Body)
	for len(c.waiting) > 0 {
		r := c.waiting[0]
		c.waiting = slices.Delete(c.waiting, 0, 1)
		c.lastActivity = c.now
		if r.maxBytes > 0 && size > r.maxBytes {
			c.sendFinalStatus(r, "409 Message Size Exceeds MaxBytes")
			continue
		}
		if !c.sendTo(r, m) {
			continue
		}
		c.charge(r, size)
		c.applyFlowControl(r, size)
		return true
	}
	return false
}

// charge counts an entry against a request, and requeues the request if it wants more.
func (c *Consumer) charge(r *request, size int) {
	r.remaining--
	r.served = true
	r.nextHeartbeat = c.now.Add(r.heartbeat)
	if r.maxBytes > 0 {
		r.maxBytes -= size
		if r.maxBytes == 0 {
			return
		}
	}
	if r.remaining > 0 {
		c.waiting = append(c.waiting, r)
	} else if r.maxBytes > 0 {
		c.sendFinalStatus(r, "409 Batch Completed")
	}
}

// finishNoWaitRequests completes the no-wait requests when there are no more entries. Those with a
// deadline keep waiting for their first entry.
func (c *Consumer) finishNoWaitRequests() {
	c.dropRequests(func(r *request) bool {
		if !r.noWait || !r.served && !r.expires.IsZero() {
			return false
		}
		c.sendStatus(r, "404 No Messages")
		return true
	})
}

func (c *Consumer) expireRequests() {
	c.dropRequests(func(r *request) bool {
		if r.expires.IsZero() || !c.isDue(r.expires) {
			return false
		}
		c.sendFinalStatus(r, "408 Request Timeout")
		return true
	})
}

// EndPulls completes the requests that arrived at a server that is shutting down.
func (c *Consumer) EndPulls(server *broker.Broker) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropRequests(func(r *request) bool {
		if r.server != server {
			return false
		}
		c.sendFinalStatus(r, "409 Server Shutdown")
		return true
	})
}

// dropRequests removes the requests for which done returns true.
func (c *Consumer) dropRequests(done func(*request) bool) {
	before := len(c.waiting)
	c.waiting = slices.DeleteFunc(c.waiting, done)
	if len(c.waiting) < before {
		c.lastActivity = time.Now()
	}
}

// sendHeartbeats tells idle clients that the consumer exists, and how far it has come.
func (c *Consumer) sendHeartbeats() {
	for _, r := range c.waiting {
		if r.heartbeat <= 0 || !c.isDue(r.nextHeartbeat) {
			continue
		}
		status := fmt.Sprintf("100 Idle Heartbeat\r\nNats-Last-Consumer: %d\r\nNats-Last-Stream: %d", c.Sent, c.reached())
		if c.window.requested > 0 { // in case the flow control request was lost
			status += "\r\nNats-Consumer-Stalled: " + c.flowControlSubject()
		}
		c.sendStatus(r, status)
		r.nextHeartbeat = c.now.Add(r.heartbeat)
		c.setAlarm(r.nextHeartbeat)
		c.cursor.scanDue = true
	}
}
