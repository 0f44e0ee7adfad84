package natstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// Pull consumers begin where a client wants, and answer its requests as on a server.
func TestPullConsumers(t *testing.T) {
	for name, calls := range map[string]func(*pullTest){
		"deliver policies": deliverPolicies, "ways to read": waysToRead, "limits": requestLimits, "ordered": orderedConsumer,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var server, ours []string
			synctest.Test(t, func(t *testing.T) {
				server = pullResults(t, connect(t), calls)
			})
			synctest.Test(t, func(t *testing.T) {
				ours = pullResults(t, overConnection(t), calls)
			})
			require.Equal(t, server, ours)
			t.Log(server)
		})
	}
}

type pullTest struct {
	*testing.T
	js      jetstream.JetStream
	b       jetstream.KeyValue
	results []string
}

func pullResults(t *testing.T, js jetstream.JetStream, calls func(*pullTest)) []string {
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 2})
	require.NoError(t, err)
	p := &pullTest{T: t, js: js, b: b}
	for _, key := range []string{"a", "b", "a", "a", "c"} {
		time.Sleep(time.Millisecond) // so that times differ
		p.put(key)
	}
	calls(p)
	return p.results
}

// put writes a value. A server answers before its consumers have counted the message, so put waits for that.
func (p *pullTest) put(key string) {
	putValue(p, p.b, key)
	synctest.Wait()
}

func (p *pullTest) add(name string, a ...any) {
	p.results = append(p.results, name+": "+fmt.Sprintln(a...))
}

func (p *pullTest) consumer(cfg jetstream.ConsumerConfig) jetstream.Consumer {
	cfg.AckPolicy = jetstream.AckNonePolicy
	c, err := p.js.CreateConsumer(p.Context(), "KV_B", cfg)
	require.NoError(p, err)
	return c
}

// read adds the revisions of a batch, each with how many are still to come.
func (p *pullTest) read(name string, batch jetstream.MessageBatch, err error) {
	var got []string
	if err == nil {
		for m := range batch.Messages() {
			got = append(got, revisionAndPending(p, m))
		}
		err = batch.Error()
	}
	p.add(name, got, err)
}

func revisionAndPending(t testing.TB, m jetstream.Msg) string {
	at, err := m.Metadata()
	require.NoError(t, err)
	return fmt.Sprintf("%d-%d", at.Sequence.Stream, at.NumPending)
}

func deliverPolicies(p *pullTest) {
	third, err := p.b.GetRevision(p.Context(), "a", 3)
	require.NoError(p, err)
	exact, later, never := third.Created(), third.Created().Add(1), time.Now().Add(time.Hour)
	batch, err := p.consumer(jetstream.ConsumerConfig{
		DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubjects: []string{"$KV.B.a", "$KV.B.b"},
	}).FetchNoWait(9)
	p.read("last of each key", batch, err)
	consumers := []jetstream.Consumer{}
	for i, cfg := range []jetstream.ConsumerConfig{
		{},
		{FilterSubject: "$KV.B.a"},
		{DeliverPolicy: jetstream.DeliverLastPolicy},
		{DeliverPolicy: jetstream.DeliverLastPolicy, FilterSubject: "$KV.B.a"},
		{DeliverPolicy: jetstream.DeliverLastPolicy, FilterSubject: "$KV.B.x"},
		{DeliverPolicy: jetstream.DeliverNewPolicy},
		{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 4},
		{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 1}, // is trimmed
		{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &exact},
		{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &later},
		{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &later, FilterSubject: "$KV.B.a"},
		{DeliverPolicy: jetstream.DeliverByStartTimePolicy, OptStartTime: &never},
	} {
		consumers = append(consumers, p.consumer(cfg))
		p.add(fmt.Sprint(i, " pending"), consumers[i].CachedInfo().NumPending)
	}
	for _, key := range []string{"a", "b"} {
		p.put(key)
	}
	for i, c := range consumers {
		batch, err := c.FetchNoWait(9)
		p.read(fmt.Sprint(i), batch, err)
	}
}

func waysToRead(p *pullTest) {
	c := p.consumer(jetstream.ConsumerConfig{})
	batch, err := c.FetchNoWait(1)
	p.read("without waiting", batch, err)
	m, err := c.Next()
	require.NoError(p, err)
	p.add("next", revisionAndPending(p, m))
	batch, err = c.Fetch(9, jetstream.FetchMaxWait(50*time.Millisecond))
	p.read("more than there are", batch, err)
	batch, err = c.FetchNoWait(9)
	p.read("none", batch, err)
	batch, err = c.Fetch(2, jetstream.FetchHeartbeat(time.Second), jetstream.FetchMaxWait(10*time.Second))
	require.NoError(p, err)
	for range 2 {
		p.put("d")
		p.add("a later one", revisionAndPending(p, <-batch.Messages()))
	}

	batch, err = p.consumer(jetstream.ConsumerConfig{}).FetchBytes(500, jetstream.FetchMaxWait(time.Second))
	p.read("bytes", batch, err)

	messages, err := p.consumer(jetstream.ConsumerConfig{}).Messages(jetstream.PullMaxMessages(2))
	require.NoError(p, err)
	for range 6 {
		m, err := messages.Next()
		require.NoError(p, err)
		p.add("messages", revisionAndPending(p, m))
	}
	messages.Stop()

	got := make(chan jetstream.Msg)
	run, err := p.consumer(jetstream.ConsumerConfig{FilterSubject: "$KV.B.a"}).Consume(func(m jetstream.Msg) { got <- m }, jetstream.PullHeartbeat(500*time.Millisecond), jetstream.PullExpiry(time.Second))
	require.NoError(p, err)
	p.add("consume", revisionAndPending(p, <-got), revisionAndPending(p, <-got))
	time.Sleep(1200 * time.Millisecond) // longer than a request
	p.put("a")
	p.add("consume", revisionAndPending(p, <-got))
	run.Stop()
}

func requestLimits(p *pullTest) {
	c := p.consumer(jetstream.ConsumerConfig{MaxRequestBatch: 2, MaxRequestExpires: time.Second, MaxRequestMaxBytes: 300})
	batch, err := c.Fetch(3, jetstream.FetchMaxWait(time.Second))
	p.read("batch", batch, err)
	batch, err = c.Fetch(1, jetstream.FetchMaxWait(time.Minute))
	p.read("expires", batch, err)
	batch, err = c.Fetch(2, jetstream.FetchMaxWait(time.Second))
	p.read("within", batch, err)
	_, err = p.js.CreateConsumer(p.Context(), "KV_B", jetstream.ConsumerConfig{AckPolicy: jetstream.AckNonePolicy, IdleHeartbeat: time.Second})
	p.add("heartbeats of a pull consumer", err)
}

func orderedConsumer(p *pullTest) {
	c, err := p.js.OrderedConsumer(p.Context(), "KV_B", jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 3})
	require.NoError(p, err)
	for range 2 { // each one begins behind the last one
		batch, err := c.Fetch(1)
		p.read("fetch", batch, err)
	}
	c, err = p.js.OrderedConsumer(p.Context(), "KV_B", jetstream.OrderedConsumerConfig{})
	require.NoError(p, err)
	messages, err := c.Messages()
	require.NoError(p, err)
	for i := range 5 {
		if i == 4 {
			p.put("d")
		}
		m, err := messages.Next()
		require.NoError(p, err)
		p.add("messages", revisionAndPending(p, m))
	}
	messages.Stop()
}
