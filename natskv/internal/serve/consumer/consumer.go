package consumer

import (
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A Consumer delivers the revisions of a bucket to clients. Each watcher, listing and history of a
// NATS client is a consumer too.
//
// Without acknowledgements, a consumer does not know whether a message has arrived. The client
// detects gaps in the sequence numbers and creates a new consumer that starts at the gap. With
// acknowledgements, the consumer redelivers an entry until a client has processed it.
type Consumer struct {
	Name string

	set     *Set
	group   *group // the attachment in which the consumer is saved; nil with MemoryStorage
	created time.Time
	wake    chan struct{}

	mu sync.Mutex // guards the following fields
	progress
	config   jetstream.ConsumerConfig
	cursor   cursor
	ledger   ledger
	removals removals
	waiting  []*request // in the order in which they are served
	window   window
	stopped  bool

	lastDelivery time.Time
	lastActivity time.Time // of a client, for InactiveThreshold
	now          time.Time // when the current step began
	alarm        time.Time // when the next step is due; zero if there is no deadline
}

// progress is how far a consumer has come. It is saved as JSON.
type progress struct {
	Sent     uint64                 `json:"sent"`              // deliveries, including redeliveries
	Last     uint64                 `json:"last"`              // the highest delivered revision, or the one before the start
	Skipped  uint64                 `json:"skipped,omitempty"` // an earlier filter was applied up to this revision
	CaughtUp bool                   `json:"caught_up"`         // the initial entries have been read
	Floor    jetstream.SequenceInfo `json:"floor,omitzero"`    // every delivery up to here is acknowledged
}

func (s *Set) newConsumer(name string, cfg *jetstream.ConsumerConfig, created time.Time) *Consumer {
	return &Consumer{
		Name:         name,
		set:          s,
		created:      created,
		wake:         make(chan struct{}, 1),
		config:       *cfg,
		ledger:       newLedger(),
		lastActivity: time.Now(),
	}
}

func (c *Consumer) isPull() bool { return c.config.DeliverSubject == "" }

func (c *Consumer) needsAcks() bool { return c.config.AckPolicy != jetstream.AckNonePolicy }

// isWatcher reports whether the consumer has the settings of a client's key watcher. A watcher
// receives a consistent snapshot and then, while it keeps up, every revision. Other consumers
// receive only entries that the bucket still contains.
func (c *Consumer) isWatcher() bool {
	return c.config.FlowControl && c.config.MaxDeliver == 1 && !c.needsAcks()
}

// readRetryDelay is how long a consumer waits after the store has failed to read a value.
const readRetryDelay = time.Second

var errInactive = errors.New("the consumer has reached its inactive threshold")

// run is the event loop. It returns when the consumer has stopped.
func (c *Consumer) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		c.mu.Lock()
		again, err := c.step()
		if errors.Is(err, errInactive) {
			c.mu.Unlock()
			_ = c.saveDeletion() // if this fails, the consumer becomes inactive again after a restart
			return
		}
		if err != nil {
			c.stop()
			c.mu.Unlock()
			return
		}
		entries, changes, alarm := c.cursor.watch.Engine, c.removalsReady(), c.alarm
		c.mu.Unlock()
		if again {
			continue
		}
		timer.Stop()
		if !alarm.IsZero() {
			timer.Reset(time.Until(alarm))
		}
		select {
		case <-c.wake:
		case <-timer.C:
		case <-changes:
		case <-entries.Ready():
		case <-entries.Done():
		}
	}
}

// wakeUp makes the event loop check the state again.
func (c *Consumer) wakeUp() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// step handles the deadlines that have passed and sends at most one entry. It reports whether
// there may be more work. An error stops the consumer.
func (c *Consumer) step() (again bool, err error) {
	if err := c.cursor.watch.Check(); err != nil {
		return false, err
	}
	c.now = time.Now()
	c.alarm = time.Time{}
	c.expireRequests()
	c.sendHeartbeats()
	moreChanges := c.dropRemoved()
	c.expireAckWaits()
	if c.isInactive() {
		c.leaveGroup()
		c.stop()
		return false, errInactive
	}
	sent, err := c.sendNext()
	if err != nil {
		c.setAlarm(c.now.Add(readRetryDelay))
	}
	if !sent || c.hasNoFreeSlot() {
		c.cursor.burst = 0
	}
	return sent || moreChanges, nil
}

// setAlarm schedules a step for t at the latest.
func (c *Consumer) setAlarm(t time.Time) {
	if c.alarm.IsZero() || t.Before(c.alarm) {
		c.alarm = t
	}
}

// isDue reports whether a deadline has passed. If it has not, isDue schedules a step for it.
func (c *Consumer) isDue(deadline time.Time) bool {
	if deadline.After(c.now) {
		c.setAlarm(deadline)
		return false
	}
	return true
}

// isInactive reports whether no client has used the consumer for its InactiveThreshold. A client
// of a pull consumer counts as active while it has time left to acknowledge an entry.
func (c *Consumer) isInactive() bool {
	threshold := c.config.InactiveThreshold
	if threshold == 0 || !c.isPull() && len(c.waiting) > 0 {
		return false
	}
	if c.isPull() && !c.isDue(c.ledger.latestDue().Add(threshold)) {
		return false
	}
	if !c.isDue(c.lastActivity.Add(threshold)) {
		return false
	}
	c.dropRequests((*request).isAbandoned)
	if len(c.waiting) == 0 {
		return true
	}
	c.lastActivity = c.now
	c.setAlarm(c.now.Add(threshold))
	return false
}

// Info returns the configuration and state of the consumer.
func (c *Consumer) Info() *jetstream.ConsumerInfo {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.dropRequests((*request).isAbandoned)
	info := &jetstream.ConsumerInfo{
		Stream:     c.set.stream,
		Name:       c.Name,
		Created:    c.created,
		Config:     c.config,
		NumPending: c.numPending(),
		Delivered:  jetstream.SequenceInfo{Consumer: c.Sent, Stream: c.Last},
		AckFloor:   jetstream.SequenceInfo{Consumer: c.Sent, Stream: c.Last},
		TimeStamp:  time.Now().UTC(),
	}
	if c.isPull() {
		info.NumWaiting = len(c.waiting)
	} else {
		info.PushBound = len(c.waiting) > 0
	}
	if !c.lastDelivery.IsZero() {
		info.Delivered.Last = new(c.lastDelivery.UTC())
	}
	if c.needsAcks() {
		c.recheckIfChanged()
		info.AckFloor = c.Floor
		info.NumAckPending = c.ledger.unacked.Len()
		if c.config.MaxDeliver != 1 {
			info.NumRedelivered = c.ledger.numRedelivered()
		}
	}
	info.Config.Metadata = map[string]string{streamcfg.NeededMetadata: "0"}
	maps.Copy(info.Config.Metadata, c.config.Metadata)
	streamcfg.AddVersion(info.Config.Metadata)
	return info
}

// Delete stops the consumer and removes its saved state.
func (c *Consumer) Delete() error {
	c.mu.Lock()
	c.leaveGroup() // before its name is free, so that no group is saved with the name twice
	c.stop()
	c.mu.Unlock()
	return c.saveDeletion()
}

// End stops the consumer and frees its name. Its saved state remains.
func (c *Consumer) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stop()
}

// stop is End for callers that hold c.mu.
func (c *Consumer) stop() {
	if c.stopped {
		return
	}
	c.stopped = true
	c.closeWatchers()
	if message.IsDeleted(c.set.bucket) {
		c.leaveOrphan()
	}
	c.set.remove(c)
	if c.isPull() {
		for _, r := range c.waiting {
			c.sendStatus(r, "409 Consumer Deleted")
		}
	}
	c.waiting = nil
}

func (c *Consumer) closeWatchers() {
	c.cursor.close()
	c.removals.close()
}
