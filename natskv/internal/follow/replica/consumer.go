package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
)

// Headers and subjects of push consumers.
const (
	statusHeader       = "Status"
	descriptionHeader  = "Description"
	lastConsumerHeader = "Nats-Last-Consumer"
	lastStreamHeader   = "Nats-Last-Stream"
	stalledHeader      = "Nats-Consumer-Stalled"
	statusControl      = "100" // of heartbeats and flow control
	ackPrefix          = "$JS.ACK."
)

// consumerPrefix begins the names of the replicator's consumers.
const consumerPrefix = "replica-"

// inboxSize is how many messages the feed applies at once, at most.
const inboxSize = 1024

// testInboxSize saves a fifth of the bytes that a short test allocates (BenchmarkTest in module
// bench). The feed of a test applies its messages one by one anyway.
const testInboxSize = 16

var (
	errMessagesLost = errors.New("messages were lost in transit")
	errStalled      = errors.New("the consumer delivers nothing")
)

// A consumer is an ephemeral consumer on the server. It is not the client's ordered consumer,
// which resets itself and would continue in a stream that has been replaced.
type consumer struct {
	name     string
	link     *link
	onLeader bool   // it reads the stream's leader; other cluster members can lag
	pending  uint64 // how many messages it had to deliver when it was created

	// Only push consumers have these.
	inbox       chan delivery
	unsubscribe func()
	bound       bool // the server knew of the subscription when it created the consumer
	delivered   uint64
	limit       uint64 // it pauses after this many messages; 0 for no limit
}

// A delivery is a message of a push consumer.
type delivery struct {
	msg     *nats.Msg
	arrived time.Time

	// consumer.parse sets these.
	control  bool   // a heartbeat or flow control, not a message of the stream
	revision uint64 // of the message; for a heartbeat, how far the consumer has read
	created  int64  // in Unix nanoseconds
	backlog  bool   // the server reports more messages behind this one

	batch batchPlace // applier.decode sets it
}

// consumerConfig returns the configuration of a consumer of the replica's keys.
func (s *session) consumerConfig(from uint64) jetstream.ConsumerConfig {
	cfg := jetstream.ConsumerConfig{
		Name:          consumerPrefix + rand.Text()[:16], // known even if the response is lost
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy,
		OptStartSeq:   from,
		MaxDeliver:    1,
		MemoryStorage: true,
		Replicas:      1,
	}
	setFilters(&cfg, s.layout.filters)
	return cfg
}

func setFilters(cfg *jetstream.ConsumerConfig, filters []string) {
	cfg.FilterSubject = ""
	cfg.FilterSubjects = filters
	if len(filters) == 1 {
		// A single filter is part of the request's subject, so permissions can depend on it.
		cfg.FilterSubject = filters[0]
		cfg.FilterSubjects = nil
	}
}

// pushConfig returns the configuration of a push consumer that starts at a revision.
func (s *session) pushConfig(from uint64, heartbeat time.Duration) jetstream.ConsumerConfig {
	cfg := s.consumerConfig(from)
	cfg.DeliverSubject = s.link.nc.NewInbox()
	cfg.AckPolicy = jetstream.AckNonePolicy
	cfg.FlowControl = true
	cfg.IdleHeartbeat = heartbeat
	cfg.Metadata = map[string]string{onserver.PastKey: "true"}
	if s.info.Config.ConsumerLimits.MaxAckPending > 0 {
		cfg.MaxAckPending = -1 // an inherited limit is an error without acknowledgements
	}
	return cfg
}

// openPush creates a push consumer.
func (s *session) openPush(ctx context.Context, cfg jetstream.ConsumerConfig) (*consumer, error) {
	c := &consumer{name: cfg.Name, link: s.link, limit: uint64(max(cfg.MaxAckPending, 0))}
	capacity := inboxSize
	if s.opts.MayRest {
		capacity = testInboxSize
	}
	if err := c.subscribe(cfg.DeliverSubject, capacity); err != nil {
		return nil, err
	}
	err := s.create(ctx, c, func(ctx context.Context) (*jetstream.ConsumerInfo, error) {
		created, err := s.stream.CreatePushConsumer(ctx, cfg)
		if err != nil {
			return nil, err
		}
		return created.CachedInfo(), nil
	})
	if err != nil {
		c.unsubscribe()
		return nil, err
	}
	if err := s.checkBound(ctx, c, cfg); err != nil {
		s.discard(c)
		return nil, err
	}
	return c, nil
}

// create creates a consumer on the server, and fills in c from the response.
func (s *session) create(ctx context.Context, c *consumer, send func(context.Context) (*jetstream.ConsumerInfo, error)) error {
	for range s.janitor.retry(s.stream) {
		s.spend()
	}
	mayFreeSlot := len(s.janitor.deletions) > 0
	s.spend()
	info, err := request(ctx, s.link, opCreateConsumer, send)
	if errors.Is(err, jetstream.ErrMaximumConsumersLimit) && mayFreeSlot {
		if err := s.janitor.wait(ctx); err != nil {
			return err
		}
		s.spend()
		info, err = request(ctx, s.link, opCreateConsumer, send)
	}
	if errors.Is(err, errNoResponse) || err != nil && ctx.Err() != nil {
		s.janitor.delete(s.stream, c.name) // the server may have created it
	}
	if errors.Is(err, jetstream.ErrMaximumConsumersLimit) {
		return fmt.Errorf("create consumer: %w; each cache or replica of a bucket needs one: raise max_consumers of the stream or the account", err)
	}
	if err != nil {
		return fmt.Errorf("create consumer: %w", err)
	}
	c.bound = info.PushBound
	c.onLeader = isOnLeader(info, s.info)
	c.pending = info.NumPending + info.Delivered.Consumer
	return nil
}

// discard deletes a consumer.
func (s *session) discard(c *consumer) {
	if c.unsubscribe != nil {
		c.unsubscribe()
	}
	s.spend()
	s.janitor.delete(s.stream, c.name)
}

func isReplicated(s *jetstream.StreamInfo) bool {
	return s.Cluster != nil && len(s.Cluster.Replicas) > 0
}

func isOnLeader(c *jetstream.ConsumerInfo, s *jetstream.StreamInfo) bool {
	if !isReplicated(s) {
		return true
	}
	return c.Cluster != nil && c.Cluster.Leader != "" && c.Cluster.Leader == s.Cluster.Leader
}

// subscribe fills c.inbox with the messages of a subject.
func (c *consumer) subscribe(subject string, capacity int) error {
	c.inbox = make(chan delivery, capacity)
	closed := make(chan struct{})
	sub, err := c.link.nc.Subscribe(subject, func(m *nats.Msg) {
		now := time.Now()
		c.link.noteDelivery(m.Reply, now)
		select {
		case c.inbox <- delivery{msg: m, arrived: now}:
		case <-closed:
		}
	})
	if err != nil {
		return err
	}
	c.unsubscribe = func() {
		close(closed)
		_ = sub.Unsubscribe() // it only fails if the connection is closed
	}
	return sub.SetPendingLimits(-1, -1) // flow control limits the messages
}

// parse fills in a delivery, checks that none was lost before it, and answers flow control.
func (c *consumer) parse(d *delivery) error {
	// The reply subject decides, because a writer can store a message with any header.
	if !strings.HasPrefix(d.msg.Reply, ackPrefix) {
		d.control = true
		return c.parseControl(d)
	}
	meta, err := d.msg.Metadata()
	if err != nil {
		return err
	}
	c.delivered++
	if meta.Sequence.Consumer != c.delivered {
		return errMessagesLost
	}
	d.revision = meta.Sequence.Stream
	d.created = meta.Timestamp.UnixNano()
	d.backlog = meta.NumPending > 0
	return nil
}

func (c *consumer) parseControl(d *delivery) error {
	header := d.msg.Header
	if status := header.Get(statusHeader); status != statusControl {
		return fmt.Errorf("the consumer has ended: %s %s", status, header.Get(descriptionHeader))
	}
	if d.msg.Reply != "" {
		return d.msg.Respond(nil)
	}
	if header.Get(lastConsumerHeader) != strconv.FormatUint(c.delivered, 10) {
		return errMessagesLost
	}
	if subject := header.Get(stalledHeader); subject != "" {
		return c.link.nc.Publish(subject, nil) // the first answer may have been lost
	}
	d.revision, _ = strconv.ParseUint(header.Get(lastStreamHeader), 10, 64) // 0 claims nothing
	return nil
}
