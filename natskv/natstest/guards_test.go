package natstest

import (
	"context"
	"fmt"
	"maps"
	"strconv"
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

// This file compares what natskv.OpenCluster relies on between our server and nats-server.

// inServerBubble is synctest.Test for a test that starts a nats-server, whose goroutines can sleep
// beyond its shutdown.
func inServerBubble(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// guardHeaders expands the short names of the headers in guardedCommits.
var guardHeaders = strings.NewReplacer(
	"rev=", "Nats-Expected-Last-Subject-Sequence:", "of=", "Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.",
	"last=", "Nats-Expected-Last-Sequence:", "previous=", "Nats-Expected-Last-Msg-Id:", "id=", "Nats-Msg-Id:",
	"op=", "KV-Operation:", "rollup=", "Nats-Rollup:", "ttl=", "Nats-TTL:", "commit=", "Nats-Batch-Commit:",
)

// guardedCommits are single messages, or batches whose messages are separated by ";". Before each,
// the bucket holds 1 a, 2 b, 3 p.x with the ID "seen", and the delete marker 4 d.
var guardedCommits = []string{
	"a rev=1; b rev=2", "a rev=1; b rev=1", "n rev=0; m rev=0", "d rev=0; n", "d rev=4; n",
	"n rev=1 of=a; m rev=2 of=b", "n; m rev=1 of=b", "n; m rev=0 of=z", "n; m rev=1 of=z",
	"n; m rev=4 of=d", "n; m rev=0 of=d", "n rev=1 of=a", "n rev=2 of=a", "a rev=1 of=a; n",
	"n rev=1 of=a; a", "n rev=1 of=a; a rev=1", "n rev=1 of=a; m rev=1 of=a", "a; n rev=1 of=a",
	"a; a rev=2 of=b", "a rev=1; a", "a; a rev=5", "a op=DEL rev=1; b op=PURGE rollup=sub rev=2",
	"n rev=3 of=p.>; m", "n rev=0 of=p.*; m", "p.y; m rev=3 of=p.>",
	"n last=4", "n last=3", "n last=4; m", "n last=3; m", "n; m last=5", "n; m last=4",
	"a last=4 rev=1; m", "a last=3 rev=1; m", "a last=4 rev=2; m", "a last=3 rev=2; m", "a last=3 rev=2",
	"n last=3 rev=1 of=b; m", "n last=3 rev=1 of=b", "n previous=seen; m",
	"n; m commit=eob", "n; m commit=eob rev=9 of=a last=9 id=seen",
	"a op=DEL; b op=PURGE rollup=sub; n ttl=60", "a ttl=1m0s rollup=sub; b op=DEL ttl=1m0s rollup=sub",
	"a op=PURGE rollup=sub ttl=1m0s; n", "a op=PURGE rollup=sub; a", "a; a op=PURGE rollup=sub",
	"a ttl=1m0s rollup=sub; a", "n ttl=900ms; m", "n ttl=1s Revkv-Deadline:+5; m Revkv-Turn:x",
	"n id=seen", "n id=seen; m", "n; m id=seen", "a rev=0; m id=seen", "p.x rev=0 id=seen",
	"p.x rev=0 id=seen; m", "n last=2 id=seen; m", "n last=2 id=seen", "n id=new; m id=new",
	"n id=seen rollup=probe", "n id=new rollup=probe", "n id=seen rollup=probe; m", "n id=new rollup=probe; m",
	"n id=seen rollup=probe rev=9", "n id=new rollup=probe rev=9",
}

// newGuardedPublisher returns a publisher for a new bucket B that accepts batches and TTLs.
func newGuardedPublisher(t *testing.T, js jetstream.JetStream, history uint8) *publisher {
	_ = js.DeleteKeyValue(t.Context(), "B")
	p := newPublisher(t, js, history)
	cfg := p.stream.CachedInfo().Config
	cfg.AllowAtomicPublish = true
	cfg.AllowMsgTTL = true
	_, err := js.UpdateStream(t.Context(), cfg)
	require.NoError(t, err)
	return p
}

// commit sends a line of guardedCommits, and returns the last answer.
func (p *publisher) commit(line string) (answer string) {
	parts := strings.Split(line, "; ")
	for i, part := range parts {
		if len(parts) > 1 {
			part += fmt.Sprint(" Nats-Batch-Id:x Nats-Batch-Sequence:", i+1)
		}
		if i > 0 && i == len(parts)-1 && !strings.Contains(part, "commit=") {
			part += " commit=1"
		}
		body := "v"
		if strings.Contains(part, "op=") {
			body = ""
		}
		answer = p.publish("$KV.B." + guardHeaders.Replace(part) + " " + body)
	}
	return answer
}

// directTail returns the responses to a direct get of all messages from a revision on.
func directTail(t testing.TB, nc *nats.Conn, from uint64) (responses []*nats.Msg) {
	sub, err := nc.SubscribeSync(nc.NewInbox())
	require.NoError(t, err)
	defer func() { require.NoError(t, sub.Unsubscribe()) }()
	request := fmt.Appendf(nil, `{"seq":%d,"batch":4096,"max_bytes":4194304}`, from)
	require.NoError(t, nc.PublishRequest("$JS.API.DIRECT.GET.KV_B", sub.Subject, request))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for {
		m, err := sub.NextMsgWithContext(ctx)
		require.NoError(t, err)
		responses = append(responses, m)
		if m.Header.Get("Status") != "" {
			return responses
		}
	}
}

// tail describes the responses of directTail. Our server stores neither conditions nor the spelling
// of a TTL.
func (p *publisher) tail(from uint64) (lines []string) {
	for _, m := range directTail(p, p.js.Conn(), from) {
		maps.DeleteFunc(m.Header, func(name string, _ []string) bool {
			return strings.HasPrefix(name, "Nats-Expected-") || name == jetstream.TimeStampHeaer
		})
		if m.Header.Get(jetstream.MsgTTLHeader) == "60" {
			m.Header.Set(jetstream.MsgTTLHeader, "1m0s")
		}
		lines = append(lines, fmt.Sprintf("%v %s", m.Header, m.Data))
	}
	return lines
}

// Each commit has the answer of a server, and leaves the same messages.
func TestGuardedCommits(t *testing.T) {
	for _, history := range []uint8{1, 5} {
		inServerBubble(t, func(t *testing.T) {
			theirs, ours := connect(t), overConnection(t)
			outcome := func(js jetstream.JetStream, line string) []string {
				p := newGuardedPublisher(t, js, history)
				for _, before := range []string{"a", "b", "p.x id=seen", "d op=DEL"} {
					p.commit(before)
				}
				return append([]string{p.commit(line), fmt.Sprint(p.tail(5))}, p.tail(1)...)
			}
			for _, line := range guardedCommits {
				assert.Equal(t, outcome(theirs, line), outcome(ours, line), "history %d: %s", history, line)
			}
		})
	}
}

// A probe finds a commit whose messages are overwritten, and never claims an ID itself.
func TestProbeOfMessageID(t *testing.T) {
	inServerBubble(t, func(t *testing.T) {
		theirs, ours := newGuardedPublisher(t, connect(t), 1), newGuardedPublisher(t, overConnection(t), 1)
		for _, line := range []string{
			"a id=1 rollup=probe", "a id=1; b", "a; b", "a id=1 rollup=probe", "a id=1; b",
			"a id=2 rev=1; b", "a id=2 rollup=probe", "a id=2 rev=3; b", "a id=2 rollup=probe",
		} {
			assert.Equal(t, theirs.commit(line), ours.commit(line), line)
		}
	})
}

// A direct get of several messages is a snapshot: under continuous batches that overwrite all keys,
// it shows exactly one batch.
func TestDirectGetIsIsolated(t *testing.T) {
	const keys, rounds = 40, 200
	js := overConnection(t)
	newGuardedPublisher(t, js, 1)
	writeAll := func(round int) error {
		for i := 1; ; i++ {
			line := fmt.Sprintf("$KV.B.k%d Nats-Batch-Id:%d Nats-Batch-Sequence:%d", i, round, i)
			if i == keys {
				_, err := js.PublishMsg(t.Context(), message(line+" Nats-Batch-Commit:1 "+strconv.Itoa(round)))
				return err
			}
			if err := js.Conn().PublishMsg(message(line + " " + strconv.Itoa(round))); err != nil {
				return err
			}
		}
	}
	require.NoError(t, writeAll(0))
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for round := 1; ctx.Err() == nil; round++ {
			assert.NoError(t, writeAll(round))
		}
	})
	for range rounds {
		tail := directTail(t, js.Conn(), 1)
		require.Len(t, tail, keys+1)
		for _, m := range tail[:keys] {
			require.Equal(t, string(tail[0].Data), string(m.Data))
		}
		require.Equal(t, "0", tail[keys].Header.Get("Nats-Num-Pending"))
	}
}
