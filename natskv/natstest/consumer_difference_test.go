package natstest

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// TestConsumerDifferences shows differences from a server on both sides, and two cases in which servers
// before 2.15.4 differ. natskv/doc.go lists those that a client can act on. In addition:
//
//   - A revision that Erase or a smaller History removes frees its slot at once on a server. Here
//     it does so within a second if a client is waiting, or at the next info or redelivery.
//   - After a purge or expiry, a server may advance AckFloor and Delivered.Stream past skipped
//     revisions. Here only deliveries and acknowledgements advance them.
func TestConsumerDifferences(t *testing.T) {
	for _, row := range []struct {
		name           string
		observe        func(*consumerCase) any
		server, natskv string
	}{
		{"AckAll with an overwritten entry", ackAllWithOverwrittenEntry, "floor 0, then [1 3 4]", "floor 0, then [1 3 4]"},
		{"removal outside the filter", removalOutsideFilter, "1", "0"},
		{"purge of an unacknowledged entry", purgeOfUnacknowledgedEntry, "0", "0"},
		{"new filter with a waiting client", newFilterWithWaitingClient, "0", "1"},
		{"new filter during a snapshot", newFilterDuringSnapshot, "[1 2]", "[2]"},
		{"trimmed revision outside the snapshot", trimmedOutsideSnapshot, "2", "3"},
		{"new filter after an empty DeliverLast", newFilterAfterEmptyDeliverLast, "[1]", "[]"},
		{"NAK delay with BackOff", nakDelayWithBackOff, "1m5s", "5s"},
		{"new deliver subject with an observer", newSubjectWithObserver, "false", "true"},
	} {
		for side, want := range map[string]string{"server": row.server, "natskv": row.natskv} {
			t.Run(row.name+"/"+side, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					require.Equal(t, want, fmt.Sprint(row.observe(newConsumerCase(t, doors[side](t)))))
				})
			})
		}
	}
}

// ackAllWithOverwrittenEntry returns the floor, and the revisions that are delivered later.
func ackAllWithOverwrittenEntry(c *consumerCase) any {
	c.put("a", "b", "c")
	c.configure(jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy, AckWait: time.Minute})
	c.fetch(3)
	c.put("b")
	floor := c.info().AckFloor.Stream
	time.Sleep(2 * time.Minute)
	return fmt.Sprint("floor ", floor, ", then ", c.revisions(c.fetch(9)))
}

func removalOutsideFilter(c *consumerCase) any {
	c.put("a")
	c.configure(jetstream.ConsumerConfig{})
	c.fetch(1)
	c.configure(jetstream.ConsumerConfig{FilterSubject: "$KV.B.b"})
	c.put("a")
	return c.info().NumAckPending
}

func purgeOfUnacknowledgedEntry(c *consumerCase) any {
	c.configureBucket(jetstream.KeyValueConfig{History: 3})
	c.put("a", "b", "c")
	c.configure(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverNewPolicy})
	c.put("b")
	c.fetch(1)
	require.NoError(c, c.bucket.Purge(c.Context(), "b"))
	return c.info().NumAckPending
}

func newFilterWithWaitingClient(c *consumerCase) any {
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "out", FilterSubject: "$KV.B.a"})
	sub := c.subscribe("out", "")
	synctest.Wait()
	c.put("b")
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "out"})
	return c.received(sub)
}

func newFilterDuringSnapshot(c *consumerCase) any {
	c.configureBucket(jetstream.KeyValueConfig{History: 2})
	c.put("a", "b")
	for _, filter := range []string{"$KV.B.>", "$KV.B.b"} {
		c.configure(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: filter})
	}
	return c.revisions(c.fetch(9))
}

func trimmedOutsideSnapshot(c *consumerCase) any {
	c.configureBucket(jetstream.KeyValueConfig{History: 2})
	c.put("a", "b", "b")
	c.configure(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy, FilterSubject: "$KV.B.>"})
	c.put("b")
	return c.info().NumPending
}

func newFilterAfterEmptyDeliverLast(c *consumerCase) any {
	c.put("a")
	for _, filter := range []string{"$KV.B.b", "$KV.B.>"} {
		c.configure(jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPolicy, FilterSubject: filter})
	}
	return c.revisions(c.fetch(9))
}

func nakDelayWithBackOff(c *consumerCase) any {
	c.put("a")
	c.configure(jetstream.ConsumerConfig{BackOff: []time.Duration{time.Minute, 2 * time.Minute}})
	next := func() jetstream.Msg {
		m, err := c.consumer.Next(jetstream.FetchMaxWait(time.Hour))
		require.NoError(c, err)
		return m
	}
	next()
	require.NoError(c, next().NakWithDelay(5*time.Second))
	began := time.Now()
	next()
	return time.Since(began).Round(time.Second)
}

// newSubjectWithObserver returns whether the update succeeds.
func newSubjectWithObserver(c *consumerCase) any {
	c.configure(jetstream.ConsumerConfig{DeliverSubject: "old", DeliverGroup: "workers"})
	c.subscribe("old", "")
	synctest.Wait()
	_, err := c.js.UpdatePushConsumer(c.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "D", DeliverSubject: "new", DeliverGroup: "workers"})
	return err == nil
}
