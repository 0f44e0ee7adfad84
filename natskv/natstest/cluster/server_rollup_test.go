package cluster

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"
)

// TestServerRollupRemovesItsOwnMessage reproduces a defect of nats-server with nats.go alone, and fails
// once it is fixed. A rollup calls PurgeEx with Keep 1, which counts the messages of the subject,
// releases its lock, and then removes all but one by that count. If the timer of MaxAge removes a
// message in between, the rollup removes its own message, which the server still acknowledges. Bounding
// the purge by the sequence of the rollup would cure it.
//
// A bucket holds at most 64 messages of a key, so it loses about one in 2,000 writes near a deadline.
// This stream holds many more, which keeps the timer busy with one subject.
func TestServerRollupRemovesItsOwnMessage(t *testing.T) {
	const maxRounds = 50
	if !*long {
		t.Skip("needs -long")
	}
	js := startNetwork(t, 1).js
	for round := range maxRounds {
		if losesRollup(t, js) {
			t.Logf("round %d: the server has acknowledged a rollup and removed it", round+1)
			return
		}
	}
	t.Fatalf("no rollup was lost in %d rounds; if nats-server %s is fixed, say so in the manual", maxRounds, js.Conn().ConnectedServerVersion())
}

// losesRollup sends a rollup while older messages expire, and reports whether it is gone too early.
func losesRollup(t *testing.T, js jetstream.JetStream) bool {
	const messages, maxAge = 20_000, 2 * time.Second
	ctx, name := patient(t), rand.Text()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, MaxAge: maxAge, AllowRollup: true})
	require.NoError(t, err)
	defer func() { require.NoError(t, js.DeleteStream(ctx, name)) }()
	state := func() jetstream.StreamState {
		info, err := stream.Info(ctx)
		require.NoError(t, err)
		return info.State
	}
	for range messages {
		require.NoError(t, js.Conn().Publish(name, nil))
	}
	require.NoError(t, errorOf(js.Publish(ctx, name, nil)))
	for state().FirstSeq == 1 { // until the timer has begun
		time.Sleep(100 * time.Microsecond)
	}

	sent := time.Now()
	rollup := &nats.Msg{Subject: name, Header: nats.Header{jetstream.MsgRollup: {jetstream.MsgRollupSubject}}}
	require.NoError(t, errorOf(js.PublishMsg(ctx, rollup)))
	return state().Msgs == 0 && time.Since(sent) < maxAge
}
