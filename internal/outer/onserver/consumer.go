package onserver

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"time"
)

// Headers of the control messages of a push consumer.
const (
	lastConsumerHeader = "Nats-Last-Consumer"
	lastStreamHeader   = "Nats-Last-Stream"
	stalledHeader      = "Nats-Consumer-Stalled"
	statusControl      = "100" // of heartbeats and flow control
)

const (
	// inboxSize is how many messages wait beside those in the client, which flow control limits.
	inboxSize = 256

	// maxSilence is how long a consumer may send not even a heartbeat.
	maxSilence = 5 * time.Second
)

var (
	errSilent = errors.New("the consumer sends nothing")
	errBroken = errors.New("the consumer has ended, or messages were lost in transit")
)

// A consumer is an ephemeral push consumer. The client's ordered consumer would not do, because it
// hides the heartbeats, and continues in a stream that has been replaced.
type consumer struct {
	stream *Stream
	name   string

	// A consumer of the newest messages first delivers those of a snapshot, and then all later ones.
	hasSnapshot bool
	onLeader    bool   // any member of a cluster can host it, also one that lags
	announced   uint64 // how many messages it had to deliver when it was created
	delivered   uint64

	inbox       chan *Message
	unsubscribe func()
}

// A delivery is a message of the stream, or the heartbeat of an idle consumer. It is zero for the
// control messages of flow control.
type delivery struct {
	message  *Message // nil for a heartbeat
	position uint64   // the revision up to which the consumer has read
	isIdle   bool     // it is a heartbeat
}

type consumerConfig struct {
	Name           string        `json:"name"`
	FilterSubject  string        `json:"filter_subject,omitempty"`
	FilterSubjects []string      `json:"filter_subjects,omitempty"`
	DeliverSubject string        `json:"deliver_subject"`
	DeliverPolicy  string        `json:"deliver_policy"`
	Start          uint64        `json:"opt_start_seq,omitempty"`
	HeadersOnly    bool          `json:"headers_only,omitempty"`
	AckPolicy      string        `json:"ack_policy"`
	MaxDeliver     int           `json:"max_deliver"`
	MaxAckPending  int           `json:"max_ack_pending,omitempty"`
	ReplayPolicy   string        `json:"replay_policy"`
	FlowControl    bool          `json:"flow_control"`
	Heartbeat      time.Duration `json:"idle_heartbeat"`
	Replicas       int           `json:"num_replicas"`
	MemoryStorage  bool          `json:"mem_storage"`
}

func (s *Stream) consumerConfig(q Query, stream *info) consumerConfig {
	cfg := consumerConfig{
		Name: rand.Text()[:16], FilterSubject: s.Prefix + q.Pattern, DeliverSubject: s.Conn.NewInbox(),
		DeliverPolicy: "by_start_sequence", Start: q.From, HeadersOnly: q.MetaOnly,
		AckPolicy: "none", MaxDeliver: 1, ReplayPolicy: "instant",
		FlowControl: true, Heartbeat: ListHeartbeat, Replicas: 1, MemoryStorage: true,
	}
	if len(q.Others) > 0 {
		cfg.FilterSubjects = []string{cfg.FilterSubject}
		cfg.FilterSubject = ""
	}
	for _, pattern := range q.Others {
		cfg.FilterSubjects = append(cfg.FilterSubjects, s.Prefix+pattern)
	}
	if q.From == 0 {
		cfg.DeliverPolicy = "last_per_subject"
	}
	if stream.Config.Limits.MaxAckPending > 0 {
		cfg.MaxAckPending = -1 // an inherited limit is an error without acknowledgements
	}
	return cfg
}

// consume creates a consumer. It needs the same permissions as a watcher of the client.
func (s *Stream) consume(ctx context.Context, q Query, stream *info) (*consumer, error) {
	cfg := s.consumerConfig(q, stream)
	c := &consumer{stream: s, name: cfg.Name, hasSnapshot: q.From == 0}
	if err := c.subscribe(cfg.DeliverSubject); err != nil {
		return nil, err
	}
	var created struct {
		Pending   uint64 `json:"num_pending"`
		Delivered struct {
			Count uint64 `json:"consumer_seq"`
		}
		Cluster placement
	}
	api := "CONSUMER.CREATE." + s.Name + "." + cfg.Name
	if cfg.FilterSubject != "" { // permissions can depend on it
		api += "." + cfg.FilterSubject
	}
	if err := s.call(ctx, api, map[string]any{"stream_name": s.Name, "config": cfg}, &created); err != nil {
		c.unsubscribe() // a server deletes a consumer that nobody listens to
		return nil, err
	}
	c.announced = created.Pending + created.Delivered.Count
	isReplicated := len(stream.Cluster.Replicas) > 0
	c.onLeader = !isReplicated || created.Cluster.Leader != "" && created.Cluster.Leader == stream.Cluster.Leader
	return c, nil
}

func (c *consumer) subscribe(subject string) error {
	c.inbox = make(chan *Message, inboxSize)
	closed := make(chan struct{})
	unsubscribe, err := c.stream.Conn.Listen(subject, func(m *Message) {
		select {
		case c.inbox <- m:
		case <-closed:
		}
	})
	c.unsubscribe = func() {
		close(closed)
		unsubscribe()
	}
	return err
}

// close deletes the consumer in the background, and returns a channel that is closed afterwards. If
// that fails, the server deletes it a few seconds later.
func (c *consumer) close() <-chan struct{} {
	s, done := c.stream, make(chan struct{})
	c.unsubscribe()
	go func() {
		defer close(done)
		if s.Conn.IsConnected() {
			ctx, cancel := context.WithTimeout(context.Background(), min(s.Timeout, maxSilence))
			defer cancel()
			_ = s.send(ctx, "CONSUMER.DELETE."+s.Name+"."+c.name, nil, nil)
		}
	}()
	return done
}

// hasPassedSnapshot reports whether the snapshot has been delivered, as far as the count can tell.
func (c *consumer) hasPassedSnapshot() bool { return !c.hasSnapshot || c.delivered >= c.announced }

// receive returns the next delivery, and answers flow control.
func (c *consumer) receive(ctx context.Context) (delivery, error) {
	m, err := c.await(ctx)
	switch {
	case err != nil:
		return delivery{}, err
	case m.Revision == 0:
		return c.control(m)
	case m.Number != c.delivered+1:
		return delivery{}, errBroken
	}
	c.delivered++
	return delivery{message: m, position: m.Revision}, nil
}

func (c *consumer) await(ctx context.Context) (*Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if len(c.inbox) > 0 { // saves the timer
		return <-c.inbox, nil
	}
	select {
	case m := <-c.inbox:
		return m, nil
	case <-time.After(maxSilence):
		return nil, errSilent
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// control handles a message that is not one of the stream. A failed answer is repeated with the next
// heartbeat.
func (c *consumer) control(m *Message) (delivery, error) {
	switch {
	case m.Header.get(StatusHeader) != statusControl:
		return delivery{}, errBroken
	case m.Reply != "":
		_ = c.stream.Conn.Publish(m.Reply, nil)
		return delivery{}, nil
	case m.Header.get(lastConsumerHeader) != strconv.FormatUint(c.delivered, 10):
		return delivery{}, errBroken
	}
	if subject := m.Header.get(stalledHeader); subject != "" {
		_ = c.stream.Conn.Publish(subject, nil)
		return delivery{}, nil
	}
	position, _ := strconv.ParseUint(m.Header.get(lastStreamHeader), 10, 64) // 0 claims nothing
	return delivery{position: position, isIdle: true}, nil
}
