package main

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// before returns a server's place that calls f before it delivers the first request with a text.
func (p *place) before(text string, f func()) *place {
	var once sync.Once
	return p.tapped(func(data []byte) {
		if bytes.Contains(data, []byte(text)) {
			once.Do(f)
		}
	}, nil)
}

func TestPutUsesRoomThatAnotherSweepHasMade(t *testing.T) {
	t.Parallel()
	p, value := newServer(t), strings.Repeat("x", 2000)
	p.step("add B --transactions --history 5 --delete-marker-ttl 1s --max-bucket-size 3000")
	p.step("put B k0 " + value)
	p.publishAll(1, nats.Header{"KV-Operation": {"DEL"}, "Revkv-Deadline": {"key+1"}})
	stream := p.stream()
	overtaken := p.before("CONSUMER.DELETE", func() { // the listing of the markers is complete
		assert.NoError(t, stream.Purge(context.Background(), jetstream.WithPurgeSubject("$KV.B.k0")))
		p.publishAll(1, nil)
	})
	overtaken.step("put B new " + value)
}

// The timeout exceeds that of the test, so the command must not wait for a response.
func TestCompactOfABusyBucketWithoutReads(t *testing.T) {
	t.Parallel()
	const keys = 40
	url := startNATS(t, `no_auth_user: admin
		authorization { users: [
			{ user: admin, password: secret }
			{ user: ann, password: secret, permissions: { publish: { deny: "$JS.API.*.GET.>" } } }
		] }`).ClientURL()
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer conn.Close()
	p := &place{t: t, flags: []string{"--server", url, "--timeout", "1m"}, conn: conn}
	p.step("add B --history 5")
	p.publishAll(keys, nil)
	p.publishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	busy := p.before("STREAM.PURGE", func() { p.publishAll(1, nil) })
	busy.flags = []string{"--server", strings.Replace(busy.flags[1], "//", "//ann:secret@", 1), "--timeout", "1h"}
	busy.step("compact B -f")
	assert.EqualValues(t, keys+1, p.stream().CachedInfo().State.Msgs, "the markers and the new value")
}

// Another client holds the only consumer, as it can from the end of the listing on.
func TestCompactAndHistoryNeedNoFurtherConsumer(t *testing.T) {
	t.Parallel()
	const keys = 100
	p := newServer(t)
	p.step("add B --history 5")
	ctx, js, cfg := t.Context(), p.jetStream(), p.stream().CachedInfo().Config
	cfg.MaxConsumers = 1
	require.NoError(t, js.DeleteStream(ctx, cfg.Name))
	_, err := js.CreateStream(ctx, cfg)
	require.NoError(t, err)
	p.publishAll(keys, nil)
	p.publishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	p.before("STREAM.PURGE", func() {
		p.publishAll(1, nil)
		_, err := js.CreateConsumer(ctx, cfg.Name, jetstream.ConsumerConfig{Durable: "other"})
		assert.NoError(t, err)
	}).step("compact B -f")
	assert.EqualValues(t, keys+1, p.stream().CachedInfo().State.Msgs, "the markers and the new value")
	assert.Contains(t, p.kv("history", "B", "k0").out, "DELETE")
}

// The mirror keeps revisions that the bucket has trimmed, and answers about half of the direct gets.
func TestHistoryBesideALongerMirror(t *testing.T) {
	t.Parallel()
	p := newServer(t)
	p.step("add B --history 2")
	mirror, err := p.jetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{
		Bucket: "M", History: 10, Mirror: &jetstream.StreamSource{Name: "B"},
	})
	require.NoError(t, err)
	for i := range 6 {
		p.step(fmt.Sprint("put B k value", i))
		require.Eventually(t, func() bool {
			status, err := mirror.Status(t.Context())
			return err == nil && status.Values() == uint64(i+1)
		}, patience, time.Millisecond)
	}
	for range 30 {
		assert.Equal(t, []string{"value4", "value5"}, regexp.MustCompile(`value\d`).FindAllString(p.kv("history", "B", "k").out, -1))
	}
}
