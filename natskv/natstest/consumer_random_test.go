package natstest

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/testkit/testsize"
)

var consumerRuns = flag.Int("consumer-runs", testsize.Pick(24, 100), "how many random runs TestRandomConsumers makes")

// TestRandomConsumers plays random scenarios on natskv and on a server. After each step it compares
// the messages that clients have received, the advisories, the republished changes and the info of
// the consumer.
//
// Both sides run in a synctest bubble and settle after each step, so the load of the machine has no
// effect. consumer_scenario_test.go generates the scenarios.
func TestRandomConsumers(t *testing.T) {
	for i := range *consumerRuns {
		seed := *seed + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := randomScenario(seed)
			difference := compareScenario(t, s)
			if difference == "" {
				return
			}
			for i := range slices.Backward(s.steps) {
				shorter := s
				shorter.steps = slices.Delete(slices.Clone(s.steps), i, i+1)
				if d := compareScenario(t, shorter); d != "" {
					s, difference = shorter, d
				}
			}
			t.Fatal(difference)
		})
	}
}

// compareScenario returns the transcript up to the first difference, or "". The goroutines of a
// server race, so one of several servers must agree with natskv. natskv has a single try.
func compareScenario(t *testing.T, s scenario) (difference string) {
	ours := playScenario(t, overConnection, s)
	const servers = 20
	for range servers {
		server := playScenario(t, connect, s)
		if slices.Equal(ours, server) {
			return ""
		}
		i := 0
		for ours[i] == server[i] {
			i++
		}
		difference = strings.Join(ours[:i+1], "") + "server:\n" + server[i]
	}
	return difference
}

// playScenario returns one section of the transcript per step.
func playScenario(t *testing.T, open func(testing.TB) jetstream.JetStream, s scenario) (transcript []string) {
	synctest.Test(t, func(t *testing.T) {
		p := &player{T: t, js: open(t), scenario: &s, config: s.config, observed: map[string][]string{}, subscriptions: map[string]*nats.Subscription{}}
		p.setUp()
		defer p.stopConsuming()
		began := time.Now()
		for _, step := range slices.Concat(s.initialWrites, []scenarioStep{createStep(&s)}, s.steps) {
			p.mu.Lock()
			p.writing = step.writes
			p.mu.Unlock()
			step.do(p)
			synctest.Wait()
			synctest.Sleep(stepInterval - time.Since(began)%stepInterval)
			transcript = append(transcript, step.name+"\n"+p.observations())
		}
	})
	return transcript
}

// A player is the client side of a scenario.
type player struct {
	*testing.T
	*scenario
	js            jetstream.JetStream
	bucket        jetstream.KeyValue
	config        jetstream.ConsumerConfig
	consumer      jetstream.Consumer // nil for a push consumer
	exists        bool
	consuming     jetstream.ConsumeContext
	subscriptions map[string]*nats.Subscription // to the deliver subject, by queue group
	requests      int
	gaveUp        atomic.Bool // an entry has exceeded MaxDeliver

	mu          sync.Mutex
	writing     bool
	observed    map[string][]string // by source, because only the order within one source is defined
	ackSubjects []string            // of all deliveries
}

func (p *player) setUp() {
	var err error
	p.bucket, err = p.js.CreateKeyValue(p.Context(), p.bucketConfig)
	require.NoError(p, err)
	for _, kind := range []string{"MAX_DELIVERIES", "MSG_NAKED", "MSG_TERMINATED"} {
		p.subscribe("$JS.EVENT.ADVISORY.CONSUMER."+kind+".>", "", p.observeAdvisory)
	}
	p.subscribe("changes.>", "", func(m *nats.Msg) {
		p.observe("republished", m.Subject, m.Header.Get("Nats-Sequence"), m.Header.Get("Nats-Last-Sequence"), m.Header.Get("KV-Operation"), len(m.Data))
	})
	p.subscribe("pull.*", "", func(m *nats.Msg) { p.observeMessage(m.Sub.Subject, m) })
}

func (p *player) subscribe(subject, group string, handle nats.MsgHandler) *nats.Subscription {
	sub, err := p.js.Conn().QueueSubscribe(subject, group, handle)
	require.NoError(p, err)
	return sub
}

func (p *player) observe(source string, values ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observed[source] = append(p.observed[source], fmt.Sprintln(values...))
}

func (p *player) observeAdvisory(m *nats.Msg) {
	var event map[string]any
	require.NoError(p, json.Unmarshal(m.Data, &event))
	if strings.Contains(m.Subject, "MAX_DELIVERIES") {
		p.gaveUp.Store(true)
	}
	p.observe("advisory", event["type"], event["stream_seq"], event["consumer_seq"], event["deliveries"], event["reason"])
}

func (p *player) observeMessage(source string, m *nats.Msg) {
	if status := m.Header.Get("Status"); status != "" {
		p.observe(source+" status", m.Subject, status, m.Header.Get("Description"), m.Header.Get("Nats-Pending-Messages"))
		return
	}
	p.observeDelivery(source, m.Subject, m.Reply, m.Header, m.Data)
}

func (p *player) observeDelivery(source, subject, ackSubject string, header nats.Header, data []byte) {
	tokens := strings.Split(ackSubject, ".")
	count, revision, sequence, pending := tokens[4], tokens[5], tokens[6], tokens[8]
	p.mu.Lock()
	if p.writing {
		pending = "?" // a server can deliver before it has counted the write
	}
	if source != "observer" {
		p.ackSubjects = append(p.ackSubjects, ackSubject)
	}
	p.mu.Unlock()
	p.observe(source, subject, "revision", revision, "sequence", sequence, "count", count, "pending", pending,
		header.Get("KV-Operation"), header.Get("Nats-Msg-Size"), len(data))
}

// observations returns what has arrived since the last call, and the state of the consumer.
func (p *player) observations() string {
	if p.exists {
		p.observeInfo()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	slices.Sort(p.observed["advisory"]) // a server sends them from several goroutines
	var sections []string
	for source, lines := range p.observed {
		prefix := "    " + source + ": "
		sections = append(sections, prefix+strings.Join(lines, prefix))
	}
	clear(p.observed)
	slices.Sort(sections)
	return strings.Join(sections, "")
}

func (p *player) observeInfo() {
	response, err := p.js.Conn().RequestWithContext(p.Context(), "$JS.API.CONSUMER.INFO.KV_B.D", nil)
	require.NoError(p, err)
	var info jetstream.ConsumerInfo
	require.NoError(p, decode(response, &info))
	if p.removes && p.config.AckPolicy != jetstream.AckNonePolicy {
		info.AckFloor.Stream = 0 // on a server it depends on whether a removal or a delivery comes first
		if p.gaveUp.Load() {
			info.AckFloor.Consumer = 0 // so does this, if it is behind an entry that has exceeded MaxDeliver
		}
	}
	if p.bucketConfig.TTL > 0 && info.Delivered.Consumer == 0 {
		info.Delivered.Stream = 0 // a server advances it past entries that expire before the first delivery
	}
	if p.purges { // a server recomputes these after a purge
		info.AckFloor = jetstream.SequenceInfo{}
		info.Delivered.Stream = 0
	}
	p.observe("info", "delivered", info.Delivered.Consumer, info.Delivered.Stream, "floor", info.AckFloor.Consumer, info.AckFloor.Stream,
		"unacked", info.NumAckPending, "redelivered", info.NumRedelivered, "waiting", info.NumWaiting, "pending", info.NumPending, "bound", info.PushBound)
}

// configure creates or updates the consumer.
func (p *player) configure(cfg jetstream.ConsumerConfig) {
	var err error
	if cfg.DeliverSubject != "" {
		_, err = p.js.CreateOrUpdatePushConsumer(p.Context(), "KV_B", cfg)
	} else if c, e := p.js.CreateOrUpdateConsumer(p.Context(), "KV_B", cfg); e == nil {
		p.consumer = c
	} else {
		err = e
	}
	if err != nil {
		require.True(p, p.exists, err)
		p.observe("error", err)
		return
	}
	p.config = cfg
	p.exists = true
}

// respond sends a response to the delivery that is back places before the latest one.
func (p *player) respond(back int, body string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.ackSubjects); n > 0 {
		require.NoError(p, p.js.Conn().Publish(p.ackSubjects[n-1-back%n], []byte(body)))
	}
}

// pull sends a pull request, which can stay open during later steps.
func (p *player) pull(body string) {
	p.requests++
	require.NoError(p, p.js.Conn().PublishRequest("$JS.API.CONSUMER.MSG.NEXT.KV_B.D", fmt.Sprint("pull.", p.requests), []byte(body)))
}

func (p *player) fetch(batch jetstream.MessageBatch, err error) {
	require.NoError(p, err)
	for m := range batch.Messages() {
		p.observeDelivery("fetch", m.Subject(), m.Reply(), m.Headers(), m.Data())
	}
	p.observe("fetch", batch.Error())
}

func (p *player) toggleConsuming() {
	if p.consuming != nil {
		p.stopConsuming()
		return
	}
	var err error
	p.consuming, err = p.consumer.Consume(func(m jetstream.Msg) {
		p.observeDelivery("consume", m.Subject(), m.Reply(), m.Headers(), m.Data())
	}, jetstream.PullExpiry(time.Hour))
	require.NoError(p, err)
}

func (p *player) stopConsuming() {
	if p.consuming != nil {
		p.consuming.Stop()
		p.consuming = nil
	}
}

// toggleSubscription subscribes to the deliver subject in a queue group, or unsubscribes.
func (p *player) toggleSubscription(group string) {
	if sub := p.subscriptions[group]; sub != nil {
		require.NoError(p, sub.Unsubscribe())
		delete(p.subscriptions, group)
		return
	}
	source := "push"
	if group != p.config.DeliverGroup {
		source = "observer"
	}
	p.subscriptions[group] = p.subscribe(p.config.DeliverSubject, group, func(m *nats.Msg) { p.observeMessage(source, m) })
}
