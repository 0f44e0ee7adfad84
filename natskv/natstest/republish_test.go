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

// Plain subscribers get the changes of a bucket, with the subjects and headers of a server.
func TestRepublish(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, republished(t, connect(t)), republished(t, overConnection(t)))
	})
}

func republished(t *testing.T, js jetstream.JetStream) (results []string) {
	ctx := t.Context()
	sub, err := js.Conn().SubscribeSync(">")
	require.NoError(t, err)
	read := func() {
		synctest.Wait()
		for {
			n, _, err := sub.Pending()
			require.NoError(t, err)
			if n == 0 {
				return
			}
			m, err := sub.NextMsgWithContext(ctx)
			require.NoError(t, err)
			if m.Header.Get("Nats-Stream") == "" || m.Subject[0] == '_' {
				continue // a request or its answer
			}
			at, err := time.Parse(time.RFC3339Nano, m.Header.Get("Nats-Time-Stamp"))
			require.NoError(t, err)
			require.WithinDuration(t, time.Now(), at, time.Minute)
			m.Header.Del("Nats-Time-Stamp")
			m.Header.Del("Nats-Expected-Last-Subject-Sequence") // which natskv does not keep
			results = append(results, fmt.Sprintln(m.Subject, m.Header, string(m.Data)))
		}
	}
	for i, set := range []jetstream.RePublish{
		{Destination: "all.>"},
		{Source: "$KV.*.b.*", Destination: "one.$2.{{ wildcard(1) }}"},
		{Source: "$KV.*.>", Destination: "headers.$1.>", HeadersOnly: true},
		{Source: "$KV.B2.>", Destination: "none.>"},
		{Source: ">", Destination: "$JS.>"},
		{Source: ">", Destination: ">"},
		{Source: ">", Destination: "$KV.>"},
		{Source: ">", Destination: "x"},
		{Source: "$KV.*.a", Destination: "x.*"},
		{Source: "$KV.*.a", Destination: "x.$2"},
		{Source: "a..b", Destination: "x"},
		{Source: ">"},
	} {
		name := fmt.Sprint("B", i)
		b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name, RePublish: &set})
		results = append(results, fmt.Sprintln(set, err))
		if err != nil {
			continue
		}
		status, err := b.Status(ctx)
		require.NoError(t, err)
		info := status.(*jetstream.KeyValueBucketStatus).StreamInfo()
		results = append(results, fmt.Sprintln(info.Config.RePublish, info.State.Consumers))
		for _, key := range []string{"a", "b.c", "a"} {
			_, err = b.PutString(ctx, key, "value")
			require.NoError(t, err)
		}
		_, err = js.PublishMsg(ctx, &nats.Msg{Subject: "$KV." + name + ".a", Header: nats.Header{"Trace": {"7"}}})
		require.NoError(t, err)
		require.NoError(t, b.Purge(ctx, "a"))
		read()
		_, err = js.UpdateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: name})
		require.NoError(t, err)
		_, err = b.PutString(ctx, "a", "not sent")
		require.NoError(t, err)
		read()
	}
	return results
}

// Programs create their buckets at each start, and change their settings. Subscribers miss nothing because of that.
func TestRepublishDuringUpdates(t *testing.T) {
	const writes = 500
	for name, open := range doors {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				js := open(t)
				cfg := jetstream.KeyValueConfig{Bucket: "B", RePublish: &jetstream.RePublish{Source: "$KV.B.>", Destination: "changes.>"}}
				_, err := js.CreateKeyValue(t.Context(), cfg)
				require.NoError(t, err)
				changes := make(chan *nats.Msg, writes)
				_, err = js.Conn().ChanSubscribe("changes.>", changes)
				require.NoError(t, err)
				for i := 1; i <= writes; i++ {
					_, err = js.PublishAsync("$KV.B.k", nil)
					require.NoError(t, err)
					if i%100 == 0 {
						_, err = js.CreateOrUpdateKeyValue(t.Context(), cfg)
						require.NoError(t, err)
					}
				}
				synctest.Wait()
				require.Len(t, changes, writes)
				for i := range writes {
					require.Equal(t, fmt.Sprint(i), (<-changes).Header.Get("Nats-Last-Sequence"))
				}
			})
		})
	}
}
