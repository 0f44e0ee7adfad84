package natstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// TestConsumerRules checks the same expectations on a server and on natskv.
func TestConsumerRules(t *testing.T) {
	for name, test := range map[string]func(*consumerCase){
		"deliver group":                  deliverGroup,
		"overwritten entry frees slot":   overwrittenEntryFreesSlot,
		"expired entry frees slot":       expiredEntryFreesSlot,
		"exceeded entries are forgotten": exceededEntriesAreForgotten,
		"new filter keeps position":      newFilterKeepsPosition,
		"pending after snapshot":         pendingAfterSnapshot,
		"no wait at MaxAckPending":       noWaitAtMaxAckPending,
		"order of NAKs":                  orderOfNAKs,
		"new deliver subject":            newDeliverSubject,
		"order of update errors":         orderOfUpdateErrors,
		"consumers of the stream":        consumersOfTheStream,
	} {
		for side, open := range doors {
			t.Run(name+"/"+side, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(newConsumerCase(t, open(t))) })
			})
		}
	}
}

// A consumerCase is the bucket B with one durable consumer D.
type consumerCase struct {
	*testing.T
	js       jetstream.JetStream
	bucket   jetstream.KeyValue
	consumer jetstream.Consumer
}

func newConsumerCase(t *testing.T, js jetstream.JetStream) *consumerCase {
	c := &consumerCase{T: t, js: js}
	c.configureBucket(jetstream.KeyValueConfig{})
	return c
}

func (c *consumerCase) configureBucket(cfg jetstream.KeyValueConfig) {
	cfg.Bucket = "B"
	cfg.Storage = jetstream.MemoryStorage // with files, a server's expiry follows a clock outside the bubble
	var err error
	c.bucket, err = c.js.CreateOrUpdateKeyValue(c.Context(), cfg)
	require.NoError(c, err)
}

func (c *consumerCase) configure(cfg jetstream.ConsumerConfig) {
	cfg.Durable = "D"
	var err error
	if cfg.DeliverSubject != "" {
		_, err = c.js.CreateOrUpdatePushConsumer(c.Context(), "KV_B", cfg)
	} else {
		c.consumer, err = c.js.CreateOrUpdateConsumer(c.Context(), "KV_B", cfg)
	}
	require.NoError(c, err)
}

func (c *consumerCase) put(keys ...string) {
	for _, key := range keys {
		putValue(c, c.bucket, key)
		synctest.Wait()
	}
}

// fetch returns up to n entries without waiting.
func (c *consumerCase) fetch(n int) (messages []jetstream.Msg) {
	batch, err := c.consumer.FetchNoWait(n)
	require.NoError(c, err)
	for m := range batch.Messages() {
		messages = append(messages, m)
	}
	require.NoError(c, batch.Error())
	return messages
}

func (c *consumerCase) revisions(messages []jetstream.Msg) (revisions []uint64) {
	for _, m := range messages {
		metadata, err := m.Metadata()
		require.NoError(c, err)
		revisions = append(revisions, metadata.Sequence.Stream)
	}
	return revisions
}

func (c *consumerCase) info() *jetstream.ConsumerInfo {
	synctest.Wait()
	info, err := c.consumer.Info(c.Context())
	require.NoError(c, err)
	return info
}

func (c *consumerCase) subscribe(subject, group string) *nats.Subscription {
	sub, err := c.js.Conn().QueueSubscribeSync(subject, group)
	require.NoError(c, err)
	return sub
}

// received returns how many messages a subscription has received.
func (c *consumerCase) received(sub *nats.Subscription) int {
	synctest.Wait()
	n, _, err := sub.Pending()
	require.NoError(c, err)
	return n
}

func deliverGroup(c *consumerCase) {
	c.put("job")
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "out", DeliverGroup: "workers", MaxDeliver: 2, AckWait: time.Second})
	observer, otherGroup := c.subscribe("out", ""), c.subscribe("out", "others")
	time.Sleep(time.Minute)
	require.Zero(c, c.received(observer)+c.received(otherGroup))

	worker := c.subscribe("out", "workers")
	require.Equal(c, 1, c.received(worker))
	require.NoError(c, worker.Unsubscribe())
	time.Sleep(time.Minute)
	require.Equal(c, 1, c.received(observer), "the observer sees only what the workers get")
	require.Equal(c, 1, c.received(c.subscribe("out", "workers")))
}

// No time passes in this test, and no client sends a request.
func overwrittenEntryFreesSlot(c *consumerCase) {
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "out", MaxAckPending: 1, AckWait: time.Hour})
	entries, advisories := c.subscribe("out", ""), c.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", "")
	for i := range 10 {
		c.put("k")
		require.Equal(c, i+1, c.received(entries))
		require.Equal(c, i, c.received(advisories))
	}
}

func expiredEntryFreesSlot(c *consumerCase) {
	c.configureBucket(jetstream.KeyValueConfig{TTL: time.Minute})
	c.configure(jetstream.ConsumerConfig{AckWait: time.Hour})
	advisories := c.subscribe("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", "")
	c.put("k")
	require.Len(c, c.fetch(1), 1)
	time.Sleep(time.Minute - time.Second)
	require.Zero(c, c.received(advisories))
	time.Sleep(2 * time.Second)
	require.Equal(c, 1, c.received(advisories))
}

func exceededEntriesAreForgotten(c *consumerCase) {
	c.configure(jetstream.ConsumerConfig{MaxDeliver: 2})
	for range 5 {
		c.put("job")
		for range 2 {
			require.NoError(c, c.fetch(1)[0].Nak())
			synctest.Wait()
		}
		require.Empty(c, c.fetch(1))
		require.Equal(c, 1, c.info().NumRedelivered)
	}
}

func newFilterKeepsPosition(c *consumerCase) {
	c.put("a", "b")
	c.configure(jetstream.ConsumerConfig{FilterSubject: "$KV.B.a"})
	require.Equal(c, []uint64{1}, c.revisions(c.fetch(5)))
	c.put("c") // the old filter has not been applied to this one
	c.configure(jetstream.ConsumerConfig{FilterSubject: "$KV.B.*"})
	require.EqualValues(c, 1, c.info().NumPending)
	require.Equal(c, []uint64{3}, c.revisions(c.fetch(5)))
}

func pendingAfterSnapshot(c *consumerCase) {
	for _, history := range []uint8{1, 5} {
		require.NoError(c, c.js.DeleteKeyValue(c.Context(), "B"))
		synctest.Wait()
		c.configureBucket(jetstream.KeyValueConfig{History: history})
		c.put("a", "b", "a", "c")
		c.configure(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "$KV.B.>"})
		require.EqualValues(c, 3, c.info().NumPending)
		c.put("d", "d", "a")
		want := map[uint8]uint64{1: 4, 5: 6}[history]
		for ; want > 0; want-- {
			require.Equal(c, want, c.info().NumPending, "history %d", history)
			metadata, err := c.fetch(1)[0].Metadata()
			require.NoError(c, err)
			require.Equal(c, want-1, metadata.NumPending, "history %d", history)
		}
		require.Empty(c, c.fetch(1))
	}
}

func noWaitAtMaxAckPending(c *consumerCase) {
	c.put("a")
	c.configure(jetstream.ConsumerConfig{MaxAckPending: 1})
	require.Len(c, c.fetch(1), 1)
	began := time.Now()
	require.Empty(c, c.fetch(1))
	require.Zero(c, time.Since(began))
}

func orderOfNAKs(c *consumerCase) {
	c.put("a", "b", "c")
	c.configure(jetstream.ConsumerConfig{})
	messages := c.fetch(3)
	for _, i := range []int{2, 0, 1} {
		require.NoError(c, messages[i].Nak())
	}
	synctest.Wait()
	require.Equal(c, []uint64{3, 1, 2}, c.revisions(c.fetch(3)))
}

func newDeliverSubject(c *consumerCase) {
	c.put("a", "b")
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "old", AckWait: time.Hour})
	old := c.subscribe("old", "")
	require.Equal(c, 2, c.received(old))
	require.NoError(c, old.Unsubscribe())
	synctest.Wait()
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "new", AckWait: time.Hour})
	require.Equal(c, 2, c.received(c.subscribe("new", "")), "unacknowledged entries are redelivered at once")
}

// An update with several invalid changes reports the first of them.
func orderOfUpdateErrors(c *consumerCase) {
	c.configure(jetstream.ConsumerConfig{})
	cfg := jetstream.ConsumerConfig{Durable: "D", MaxWaiting: 7}
	for _, step := range []struct {
		want   string
		change func()
	}{
		{"max waiting", func() {}},
		{"ack policy", func() { cfg.AckPolicy = jetstream.AckAllPolicy }},
		{"storage type", func() { cfg.MemoryStorage = true }},
		{"deliver policy", func() { cfg.DeliverPolicy = jetstream.DeliverNewPolicy }},
	} {
		step.change()
		_, err := c.js.UpdateConsumer(c.Context(), "KV_B", cfg)
		require.ErrorContains(c, err, step.want+" can not be updated")
	}
	_, err := c.js.UpdatePushConsumer(c.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D", DeliverSubject: "out"})
	require.ErrorContains(c, err, "can not update pull consumer to push based")
}

func consumersOfTheStream(c *consumerCase) {
	c.put("a")
	for i, policy := range []jetstream.AckPolicy{jetstream.AckExplicitPolicy, jetstream.AckNonePolicy, jetstream.AckAllPolicy} {
		_, err := c.js.CreateConsumer(c.Context(), "KV_B", jetstream.ConsumerConfig{Durable: fmt.Sprint(i), AckPolicy: policy})
		require.NoError(c, err)
	}
	require.NoError(c, c.js.DeleteConsumer(c.Context(), "KV_B", "2"))
	synctest.Wait()
	stream, err := c.js.Stream(c.Context(), "KV_B")
	require.NoError(c, err)
	require.Equal(c, 2, stream.CachedInfo().State.Consumers)
}
