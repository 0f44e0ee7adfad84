package server_test

import (
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// Messages that only ask for a trace change and deliver nothing. That is what "nats trace" sends.
func TestOnlyTraced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, js := connect(t, kv.New())
		defer nc.Close()
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "color", "red")
		require.NoError(t, err)
		_, err = js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "pull"})
		require.NoError(t, err)
		events, err := nc.SubscribeSync("events")
		require.NoError(t, err)
		answers, err := nc.SubscribeSync("answers")
		require.NoError(t, err)
		subjects := []string{
			"$KV.B.color", "$JS.API.STREAM.DELETE.KV_B", "$JS.API.STREAM.PURGE.KV_B", "$JS.API.CONSUMER.DELETE.KV_B.pull",
			"$JS.API.CONSUMER.MSG.NEXT.KV_B.pull", "answers",
		}
		for _, subject := range subjects {
			m := nats.NewMsg(subject)
			m.Reply = "answers"
			m.Header = nats.Header{"Nats-Trace-Dest": {"events"}, "Nats-Trace-Only": {"true"}}
			require.NoError(t, nc.PublishMsg(m))
		}
		synctest.Wait()
		n, _, err := events.Pending()
		require.NoError(t, err)
		require.Equal(t, len(subjects), n)
		for n, _, _ := answers.Pending(); n > 0; n-- {
			_, err := answers.NextMsgWithContext(t.Context())
			require.ErrorIs(t, err, nats.ErrNoResponders)
		}
		e, err := b.Get(t.Context(), "color")
		require.NoError(t, err)
		require.Equal(t, "red", string(e.Value()))
		_, err = js.Consumer(t.Context(), "KV_B", "pull")
		require.NoError(t, err)
	})
}
