package message_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/files/archive"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/testutil"
)

// The message of a revision is read back as that revision.
func TestMessageRoundTrip(t *testing.T) {
	testutil.InBubbles(t, func(t *testing.T, db *kv.DB) {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", LimitMarkerTTL: time.Hour})
		require.NoError(t, err)
		for _, text := range []string{
			"plain", "headers|A: 1|A: 2|B: 3", "ttl|Nats-TTL: 5", "delete|KV-Operation: DEL|A: 1",
			"purge|KV-Operation: PURGE|Nats-Rollup: sub|Nats-TTL: 5",
		} {
			_, err := message.WriteAll(t.Context(), b, parsed(text))
			require.NoError(t, err)
		}
		entries := message.Scan(t.Context(), b, nil)
		count := 0
		for e := range entries.Entries {
			count++
			header := message.WholeHeader(message.AppendLines(nil, b, &e))
			m := archive.Message{Subject: "$KV.B." + e.Key, Sequence: e.Revision, Time: e.Created.UnixNano(), Data: message.BodyOf(&e)}
			r, _, err := message.RecordOf("$KV.B.", &m, broker.ParseHeaders(header))
			require.NoError(t, err)
			read := message.EntryOf("B", &r)
			assert.Equal(t, "v", string(message.BodyOf(&read)), e.Key)
			assert.Equal(t, e.Operation, read.Operation, e.Key)
			assert.Equal(t, e.Headers, read.Headers, e.Key)
			assert.Equal(t, e.Expires, read.Expires.UTC(), e.Key)
		}
		require.NoError(t, entries.Err)
		require.Equal(t, 5, count)
	})
}

// A limit marker has its reason, also if the TTL of the bucket cuts its own.
func TestReasonOfLimitMarker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nc, js := testutil.Connect(t, kv.New())
		defer nc.Close()
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", TTL: time.Second, LimitMarkerTTL: 5 * time.Second})
		require.NoError(t, err)
		_, err = b.PutString(t.Context(), "k", "v")
		require.NoError(t, err)
		time.Sleep(1500 * time.Millisecond)
		s, err := js.Stream(t.Context(), "KV_B")
		require.NoError(t, err)
		m, err := s.GetLastMsgForSubject(t.Context(), "$KV.B.k")
		require.NoError(t, err)
		require.Equal(t, "MaxAge", m.Header.Get(jetstream.MarkerReasonHeader))
	})
}
