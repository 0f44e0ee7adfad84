package buckets

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestCompactSparesSuccessorOfTheBucket(t *testing.T) {
	t.Parallel()
	const keys, inFlight = 100, 32
	for _, mode := range []string{"recreated", "restored", "restored and grown"} {
		p := clitest.NewServer(t)
		p.Step("add B --history 5")
		p.PublishAll(keys, nil)
		backup, _ := p.BackUp("B")
		p.PublishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
		var once sync.Once
		var values uint64
		replace := func() {
			p.Step("rm B -f")
			if mode == "recreated" {
				p.Step("add B --history 5")
				p.PublishAll(keys, nil)
			} else {
				p.Restore("B", backup)
			}
			p.PublishAll(keys, nil)
			if mode == "restored and grown" {
				p.PublishAll(1, nil)
			}
			values = p.Stream().CachedInfo().State.Msgs
		}
		stalled := p.Tapped(func(data []byte) {
			if bytes.Contains(data, []byte("STREAM.PURGE")) {
				once.Do(replace)
			}
		}, nil)
		assert.Contains(t, stalled.Step("!compact B -f"), "recreated or restored", mode)
		once.Do(func() { t.Error("no purge was sent") })
		assert.GreaterOrEqual(t, p.Stream().CachedInfo().State.Msgs, values-inFlight, mode)
	}
}

func TestCompactOfABusyBucket(t *testing.T) {
	t.Parallel()
	const keys = 100
	p := clitest.NewServer(t)
	p.Step("add B --history 5")
	p.PublishAll(keys, nil)
	p.PublishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	stream := p.Stream()
	var once sync.Once
	busy := p.Tapped(func(data []byte) {
		if bytes.Contains(data, []byte("STREAM.PURGE")) {
			once.Do(func() {
				p.PublishAll(1, nil)
				assert.NoError(t, stream.Purge(context.Background(), jetstream.WithPurgeSubject(fmt.Sprint("$KV.B.k", keys-1))))
			})
		}
	}, nil)
	busy.Step("compact B -f")
	assert.EqualValues(t, keys, p.Stream().CachedInfo().State.Msgs, "the markers and the new value")
}

// The revisions of the markers are gone from the successor, because its writes have trimmed them.
func TestCompactSparesSuccessorThatLacksTheMarkers(t *testing.T) {
	t.Parallel()
	const keys, inFlight = 100, 32
	p := clitest.NewServer(t)
	p.Step("add B --history 5")
	p.PublishAll(keys, nil)
	backup, _ := p.BackUp("B")
	p.PublishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	p.Before("STREAM.PURGE", func() {
		p.Step("rm B -f")
		p.Restore("B", backup)
		for range 2 * keys {
			p.PublishAll(1, nil)
		}
	}).Try("compact", "B", "-f")
	assert.GreaterOrEqual(t, p.Stream().CachedInfo().State.NumSubjects, uint64(keys-inFlight))
}

// The timeout exceeds that of the test, so the command must not wait for a response.
func TestCompactOfABusyBucketWithoutReads(t *testing.T) {
	t.Parallel()
	const keys = 40
	url := clitest.StartNATS(t, `no_auth_user: admin
		authorization { users: [
			{ user: admin, password: secret }
			{ user: ann, password: secret, permissions: { publish: { deny: "$JS.API.*.GET.>" } } }
		] }`).ClientURL()
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	defer conn.Close()
	p := &clitest.Place{T: t, Flags: []string{"--server", url, "--timeout", "1m"}, Conn: conn}
	p.Step("add B --history 5")
	p.PublishAll(keys, nil)
	p.PublishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	busy := p.Before("STREAM.PURGE", func() { p.PublishAll(1, nil) })
	busy.Flags = []string{"--server", strings.Replace(busy.Flags[1], "//", "//ann:secret@", 1), "--timeout", "1h"}
	busy.Step("compact B -f")
	assert.EqualValues(t, keys+1, p.Stream().CachedInfo().State.Msgs, "the markers and the new value")
}

// Another client holds the only consumer, as it can from the end of the listing on.
func TestCompactAndHistoryNeedNoFurtherConsumer(t *testing.T) {
	t.Parallel()
	const keys = 100
	p := clitest.NewServer(t)
	p.Step("add B --history 5")
	ctx, js, cfg := t.Context(), p.JetStream(), p.Stream().CachedInfo().Config
	cfg.MaxConsumers = 1
	require.NoError(t, js.DeleteStream(ctx, cfg.Name))
	_, err := js.CreateStream(ctx, cfg)
	require.NoError(t, err)
	p.PublishAll(keys, nil)
	p.PublishAll(keys, nats.Header{"KV-Operation": {"DEL"}})
	p.Before("STREAM.PURGE", func() {
		p.PublishAll(1, nil)
		_, err := js.CreateConsumer(ctx, cfg.Name, jetstream.ConsumerConfig{Durable: "other"})
		assert.NoError(t, err)
	}).Step("compact B -f")
	assert.EqualValues(t, keys+1, p.Stream().CachedInfo().State.Msgs, "the markers and the new value")
	assert.Contains(t, p.KV("history", "B", "k0").Out, "DELETE")
}

// A client that does not check keys can write a marker whose subject has a wildcard.
func TestCompactSparesKeysThatMatchAMarker(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", " --transactions"} {
		p := clitest.NewServer(t)
		p.Step("add B --history 5" + flags)
		p.Step("put B a.b live")
		_, err := p.JetStream().PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B.a.*", Header: nats.Header{"KV-Operation": {"DEL"}}})
		require.NoError(t, err)
		p.Step("compact B -f")
		assert.Equal(t, "live", p.Try("get", "B", "a.b", "--raw").Out, flags)
	}
}
