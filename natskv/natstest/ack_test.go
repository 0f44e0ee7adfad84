package natstest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// Clients acknowledge entries, and get others again, as on a server. What a consumer says about itself is the same, and so
// are the events about it.
func TestAcknowledgements(t *testing.T) {
	for name, calls := range map[string]func(*ackTest){
		"explicit": explicitAcks, "all": acksOfAll, "in time": ackWait, "backoff": backOff, "negative": naks, "terminated": terms,
		"max_deliver": maxDeliver, "max_ack_pending": maxAckPending, "push": pushedAcks, "removed": removedEntries, "changes": changedConsumer,
		"queue group": queueGroup, "old client": oldClient, "invalid answers": invalidAnswers, "several workers": workers,
		"slow worker": slowWorker, "full without waiting": fullWithoutWaiting,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var server, ours []string
			synctest.Test(t, func(t *testing.T) { server = ackResults(t, connect(t), calls) })
			synctest.Test(t, func(t *testing.T) { ours = ackResults(t, overConnection(t), calls) })
			require.Equal(t, strings.Join(server, ""), strings.Join(ours, ""))
			t.Log(strings.Join(server, ""))
		})
	}
}

type ackTest struct {
	*pullTest
	events *nats.Subscription
	c      jetstream.Consumer
}

func ackResults(t *testing.T, js jetstream.JetStream, calls func(*ackTest)) []string {
	return pullResults(t, js, func(p *pullTest) {
		events, err := js.Conn().SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.M*.>")
		require.NoError(t, err)
		calls(&ackTest{pullTest: p, events: events})
	})
}

// create creates a consumer, which next and info are about.
func (a *ackTest) create(cfg jetstream.ConsumerConfig) {
	var err error
	a.c, err = a.js.CreateOrUpdateConsumer(a.Context(), "KV_B", cfg)
	require.NoError(a, err)
	a.info()
}

// next returns the next entry, or nil if there is none.
func (a *ackTest) next() jetstream.Msg {
	batch, err := a.c.FetchNoWait(1)
	require.NoError(a, err)
	m := <-batch.Messages()
	if m == nil {
		a.add("none", batch.Error())
		return nil
	}
	at, err := m.Metadata()
	require.NoError(a, err)
	a.add("next", at.Sequence, at.NumDelivered, at.NumPending)
	return m
}

// info adds what the consumer says, and the events since the last call.
func (a *ackTest) info() {
	synctest.Wait() // a server processes acknowledgements later
	info, err := a.c.Info(a.Context())
	require.NoError(a, err)
	a.describe(info)
}

func (a *ackTest) describe(info *jetstream.ConsumerInfo) {
	sequence := func(s jetstream.SequenceInfo) string {
		return fmt.Sprint(s.Consumer, "/", s.Stream, " ", s.Last != nil)
	}
	a.add("info", sequence(info.Delivered), sequence(info.AckFloor), info.NumAckPending, info.NumRedelivered, info.NumWaiting, info.NumPending, info.PushBound)
	for {
		n, _, err := a.events.Pending()
		require.NoError(a, err)
		if n == 0 {
			return
		}
		m, err := a.events.NextMsgWithContext(a.Context())
		require.NoError(a, err)
		var event map[string]any
		require.NoError(a, json.Unmarshal(m.Data, &event))
		require.NotEmpty(a, event["id"])
		delete(event, "id")
		delete(event, "timestamp")
		a.add("event", m.Subject, event)
	}
}

func (a *ackTest) ack(m jetstream.Msg) { require.NoError(a, m.DoubleAck(a.Context())) }

func explicitAcks(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D"})
	first, second, third := a.next(), a.next(), a.next()
	a.info()
	a.ack(second)
	a.info()
	a.ack(first)
	a.info()
	_, err := a.js.Conn().RequestWithContext(a.Context(), first.Reply(), nil) // again
	require.NoError(a, err)
	a.ack(third)
	a.info()
	a.next()
	a.next()
	a.info()
}

func acksOfAll(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", AckPolicy: jetstream.AckAllPolicy})
	first, second := a.next(), a.next()
	a.next()
	a.ack(second)
	a.info()
	a.ack(first)
	a.info()
	a.ack(a.next())
	a.info()
}

func ackWait(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", AckWait: 10 * time.Second, FilterSubject: "$KV.B.a"})
	m := a.next()
	time.Sleep(9 * time.Second)
	require.NoError(a, m.InProgress())
	synctest.Wait()
	time.Sleep(9 * time.Second)
	a.next()
	a.next()
	a.info()
	time.Sleep(2 * time.Second)
	a.info()
	a.ack(a.next())
	a.info()
	time.Sleep(10 * time.Second)
	a.next()
	a.info()
}

func backOff(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", BackOff: []time.Duration{time.Second, 5 * time.Second, time.Minute}, MaxDeliver: 5, FilterSubject: "$KV.B.c"})
	began := time.Now()
	for range 5 {
		m, err := a.c.Next(jetstream.FetchMaxWait(10 * time.Minute))
		require.NoError(a, err)
		at, err := m.Metadata()
		require.NoError(a, err)
		a.add("after", time.Since(began).Round(time.Second), at.NumDelivered)
	}
	time.Sleep(2 * time.Minute)
	a.next()
	a.info()
}

func naks(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D"})
	first, second := a.next(), a.next()
	require.NoError(a, first.Nak())
	a.info()
	a.next()
	require.NoError(a, second.NakWithDelay(5*time.Second))
	a.info()
	a.next()
	time.Sleep(4 * time.Second)
	a.next()
	time.Sleep(2 * time.Second)
	a.next()
	a.info()
}

func terms(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D"})
	first, second := a.next(), a.next()
	require.NoError(a, first.Term())
	a.info()
	require.NoError(a, second.TermWithReason("no such user"))
	a.info()
	a.next()
}

func maxDeliver(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", MaxDeliver: 2, AckWait: time.Second})
	a.next()
	time.Sleep(1500 * time.Millisecond)
	m := a.next()
	a.info()
	time.Sleep(1500 * time.Millisecond)
	a.info()
	a.next()
	a.ack(m)
	a.info()
	once := a.next()
	require.NoError(a, once.Nak())
	synctest.Wait()
	again := a.next()
	require.NoError(a, again.Nak())
	a.info()
	a.next()
	a.info()
}

func maxAckPending(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", MaxAckPending: 2})
	m := a.next()
	a.next()
	batch, err := a.c.Fetch(1, jetstream.FetchMaxWait(time.Second))
	a.read("full", batch, err)
	batch, err = a.c.Fetch(1, jetstream.FetchMaxWait(time.Minute))
	require.NoError(a, err)
	a.ack(m)
	a.add("after an acknowledgement", revisionAndPending(a, <-batch.Messages()))
	a.info()
}

// A request that would not wait for entries does wait for acknowledgements.
func fullWithoutWaiting(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", MaxAckPending: 2})
	for range 2 {
		began := time.Now()
		batch, err := a.c.FetchNoWait(3)
		a.read("no wait", batch, err)
		a.add("after", time.Since(began).Round(time.Second))
	}
}

// A consumer without a durable name lasts while a worker has time for an entry, and for its inactive threshold.
func slowWorker(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Name: "D", AckWait: time.Minute})
	m := a.next()
	time.Sleep(50 * time.Second)
	a.ack(m)
	a.next()
	for _, seconds := range []time.Duration{63, 200} {
		time.Sleep(seconds * time.Second)
		_, err := a.c.Info(a.Context())
		a.add("later", err)
	}
}

// removedEntries are not sent again, and do not count.
func removedEntries(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D", MaxAckPending: 3, AckWait: time.Minute})
	for range 3 {
		a.next()
	}
	a.put("a")
	a.info()
	a.put("b")
	a.info()
	a.put("b")
	a.info()
	a.next()
	time.Sleep(2 * time.Minute)
	for range 4 {
		a.next()
	}
	a.info()
}

func pushedAcks(a *ackTest) {
	nc := a.js.Conn()
	sub, err := nc.SubscribeSync("to")
	require.NoError(a, err)
	c, err := a.js.CreatePushConsumer(a.Context(), "KV_B", jetstream.ConsumerConfig{
		Durable: "D", DeliverSubject: "to", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 10 * time.Second, MaxAckPending: 3,
	})
	require.NoError(a, err)
	info := func() {
		synctest.Wait()
		info, err := c.Info(a.Context())
		require.NoError(a, err)
		a.describe(info)
	}
	next := func() *nats.Msg {
		m, err := sub.NextMsgWithContext(a.Context())
		require.NoError(a, err)
		at, err := m.Metadata()
		require.NoError(a, err)
		a.add("pushed", at.Sequence, at.NumDelivered, at.NumPending)
		return m
	}
	all := []*nats.Msg{next(), next(), next()}
	info()
	require.NoError(a, all[1].AckSync(nats.Context(a.Context())))
	next()
	info()
	time.Sleep(11 * time.Second)
	next()
	info()
	require.NoError(a, sub.Unsubscribe())
	time.Sleep(11 * time.Second)
	info()
}

func changedConsumer(a *ackTest) {
	cfg := jetstream.ConsumerConfig{Durable: "D", FilterSubject: "$KV.B.a"}
	a.create(cfg)
	a.next()
	for name, change := range map[string]func(*jetstream.ConsumerConfig){
		"deliver policy": func(cfg *jetstream.ConsumerConfig) { cfg.DeliverPolicy = jetstream.DeliverNewPolicy },
		"ack policy":     func(cfg *jetstream.ConsumerConfig) { cfg.AckPolicy = jetstream.AckAllPolicy },
		"max waiting":    func(cfg *jetstream.ConsumerConfig) { cfg.MaxWaiting = 3 },
		"backoff":        func(cfg *jetstream.ConsumerConfig) { cfg.BackOff, cfg.MaxDeliver = []time.Duration{1, 2}, 1 },
	} {
		changed := cfg
		change(&changed)
		_, err := a.js.UpdateConsumer(a.Context(), "KV_B", changed)
		require.Error(a, err, name)
		_, want, _ := strings.Cut(err.Error(), "error: ")
		a.add("rejected", want)
	}
	clear(a.results[len(a.results)-4:]) // their order is by chance; they were errors
	cfg.FilterSubject, cfg.MaxAckPending, cfg.AckWait, cfg.HeadersOnly = "", 7, time.Second, true
	a.create(cfg)
	m := a.next()
	a.add("headers", len(m.Data()), m.Headers())
	time.Sleep(2 * time.Second)
	a.next()
	cfg.FilterSubjects = []string{"$KV.B.c"}
	a.create(cfg)
	for range 3 {
		a.next()
	}
	a.info()
}

func queueGroup(a *ackTest) {
	old, err := a.js.Conn().JetStream()
	require.NoError(a, err)
	got := make(chan string, 9)
	for range 2 {
		_, err := old.QueueSubscribe("$KV.B.>", "workers", func(m *nats.Msg) { got <- m.Subject }, nats.Durable("D"), nats.ManualAck(), nats.BindStream("KV_B"))
		require.NoError(a, err)
	}
	all := []string{<-got, <-got, <-got, <-got}
	slices.Sort(all) // the subscribers run at the same time
	a.add("got", all)
	synctest.Wait()
	a.add("more", len(got))
}

func oldClient(a *ackTest) {
	old, err := a.js.Conn().JetStream()
	require.NoError(a, err)
	sub, err := old.PullSubscribe("$KV.B.>", "D", nats.BindStream("KV_B"))
	require.NoError(a, err)
	all, err := sub.Fetch(3, nats.Context(a.Context()))
	require.NoError(a, err)
	for _, m := range all {
		require.NoError(a, m.AckSync(nats.Context(a.Context())))
	}
	a.c, err = a.js.Consumer(a.Context(), "KV_B", "D")
	require.NoError(a, err)
	a.info()
}

func invalidAnswers(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D"})
	m := a.next()
	nc := a.js.Conn()
	for _, body := range []string{"x", "-NAK soon", "+ACK", "-NAK", "+WPI", "+OK"} {
		answer, err := nc.RequestWithContext(a.Context(), m.Reply(), []byte(body))
		require.NoError(a, err)
		a.add(body, string(answer.Data))
		a.info()
	}
	next, err := nc.RequestWithContext(a.Context(), m.Reply(), []byte(`+NXT {"batch":1,"expires":1000000000}`))
	require.NoError(a, err)
	a.add("next", next.Subject, len(next.Data))
	require.NoError(a, nc.Publish("$JS.ACK.KV_B.D.1.99.99.1.0", nil))
	require.NoError(a, nc.Publish("$JS.ACK.KV_B.D.1.x.9.1.0", nil))
	require.NoError(a, nc.Publish("$JS.ACK.KV_B.none.1.1.1.1.0", nil))
	a.info()
}

func workers(a *ackTest) {
	a.create(jetstream.ConsumerConfig{Durable: "D"})
	for i := range 50 {
		a.put(fmt.Sprint("job", i))
	}
	done, running := make(chan string), []jetstream.ConsumeContext{}
	for range 3 {
		run, err := a.c.Consume(func(m jetstream.Msg) {
			require.NoError(a, m.Ack())
			done <- m.Subject()
		}, jetstream.PullMaxMessages(5))
		require.NoError(a, err)
		running = append(running, run)
	}
	seen := map[string]int{}
	for range 54 {
		seen[<-done]++
	}
	a.add("done", seen)
	for _, run := range running {
		run.Stop()
	}
	a.info()
}

// Workers that start at the same time all create the consumer that they share.
func TestWorkersCreateTheirConsumer(t *testing.T) {
	for name, start := range sites {
		t.Run(name, func(t *testing.T) {
			port, stop := start(t, t.TempDir(), 0)
			defer stop()
			var workers []jetstream.JetStream
			for range 8 {
				workers = append(workers, jetStream(t, connectAddress(t, localAddress(port))))
			}
			b, err := workers[0].CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
			require.NoError(t, err)
			_, err = b.Put(t.Context(), "job", make([]byte, 500_000))
			require.NoError(t, err)
			for i := range 20 {
				var running sync.WaitGroup
				for _, js := range workers {
					running.Go(func() {
						_, err := js.CreateOrUpdateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: fmt.Sprint("D", i)})
						assert.NoError(t, err)
					})
				}
				running.Wait()
			}
		})
	}
}
