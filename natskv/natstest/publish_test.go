package natstest

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// published are messages with the headers to which a server gives a meaning. The first word is the subject, "k" for a key, and
// the last one the body.
var published = []string{
	"$KV.B.k 1",
	"$KV.B.k Nats-Expected-Last-Sequence:0 1",
	"$KV.B.k Nats-Expected-Last-Sequence:x 1",
	"$KV.B.k Nats-Expected-Last-Sequence:1 1",
	"$KV.B.k Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.k 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.k Nats-Expected-Last-Subject-Sequence:1 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.k Nats-Expected-Last-Subject-Sequence:2 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.none Nats-Expected-Last-Subject-Sequence:0 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:other Nats-Expected-Last-Subject-Sequence:0 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:other Nats-Expected-Last-Subject-Sequence:1 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.* Nats-Expected-Last-Subject-Sequence:2 1",
	"$KV.B.l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.* Nats-Expected-Last-Subject-Sequence:5 1",
	"$KV.B.o.1 Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.o.> Nats-Expected-Last-Subject-Sequence:0 KV-Operation:DEL ",
	"$KV.B.o.2 Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.o.> Nats-Expected-Last-Subject-Sequence:0 1",
	"$KV.B.o.2 Nats-Expected-Last-Subject-Sequence-Subject:*.*.o.* Nats-Expected-Last-Subject-Sequence:7 1",
	"$KV.B.o.2 Nats-Expected-Last-Subject-Sequence:8 Nats-Expected-Last-Subject-Sequence:1 1",
	"$KV.B.o.2 Nats-Expected-Last-Sequence:1 Nats-Expected-Last-Sequence:9 1",
	"$KV.B.k Nats-Expected-Last-Msg-Id:x 1",
	"$KV.B.k Nats-Msg-Id:first 1",
	"$KV.B.k Nats-Expected-Last-Msg-Id:x 1",
	"$KV.B.k Nats-Expected-Last-Msg-Id:first 1",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:true Nats-Expected-Last-Sequence:1 x",
	"$KV.B.k Nats-Expected-Stream:KV_B 1",
	"$KV.B.k Nats-Expected-Stream:KV_C 1",
	"$KV.B.k Nats-Expected-Last-Subject-Sequence:1 1",
	"$KV.B.k Nats-Expected-Last-Subject-Sequence:x 1",
	"$KV.B.k Nats-Msg-Id:7 2",
	"$KV.B.k Nats-Msg-Id:7 3",
	"$KV.B.k Nats-Msg-Id:7 Nats-Expected-Last-Subject-Sequence:1 3",
	"$KV.B.k Nats-Msg-Id:7 Nats-Expected-Last-Sequence:1 3",
	"$KV.B.k Nats-Msg-Id:7 Nats-Expected-Last-Msg-Id:x 3",
	"$KV.B.k Nats-Msg-Id:7 Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.none Nats-Expected-Last-Subject-Sequence:0 3",
	"$KV.B.k Nats-Rollup:SUB 4",
	"$KV.B.k 5",
	"$KV.B.k KV-Operation:DEL Nats-Rollup:sub 6",
	"$KV.B.k KV-Operation:PURGE Nats-Rollup:sub reason:left 7",
	"$KV.B.l 8",
	"$KV.B.k Nats-Rollup:all 9",
	"$KV.B.k Nats-Rollup:some 9",
	"$KV.B.k KV-Operation:OTHER 9",
	"$KV.B.k Nats-TTL:never 9",
	"$KV.B.k Nats-TTL:5 9",
	"$KV.B.k Nats-Incr:1 9",
	"$KV.B.k Nats-Schedule:@hourly 9",
	"$KV.B.k Nats-Schedule-Time-Zone:x 9",
	"$KV.B.k Nats-Schedule-Next:purge Nats-Scheduler:x 9",
	"$KV.B.k Nats-Stream-Source:x 9",
	"$KV.B.k Nats-Batch-Id:x 9",
	"$KV.B.k Nats-Request-Info:x 9",
	"$KV.B.k Nats-Stream-Identity:x Nats-Response-Type:create Nats-Pin-Id:x Nats-Schedule-Rollup:sub Nats-Schedule-TTL:1s 9",
	"$KV.B.k Large:" + strings.Repeat("x", 1<<16) + " 9",
	"$JS.API.CONSUMER.MSG.NEXT.KV_B.pull Nats-Required-Api-Level:99 ",
	"$KV.B.k Nats-Counter-Sources:x Nats-Batch-Commit:1 Nats-Schedule-Target:x Nats-Required-Api-Level:99 9",
	"$KV.B.k Nats-Trace-Only:true 10",
	"$KV.B.k Nats-Trace-Dest:trace 11",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:true x",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:On Nats-Expected-Last-Subject-Sequence:1 x",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Expected-Last-Subject-Sequence:1 x",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:1 Nats-Rollup:all KV-Operation:PURGE x",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:no 12",
	"$KV.B.k Nats-Trace-Dest:a..b Nats-Trace-Only:true x",
	"$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:true Nats-Trace-Origin-Account:x x",
	"plain Nats-Trace-Dest:trace x",
	"plain Nats-Trace-Dest:trace Nats-Trace-Only:true x",
	"nobody Nats-Trace-Dest:trace Nats-Trace-Only:true x",
	"$JS.API.STREAM.PURGE.KV_B Nats-Trace-Dest:trace Nats-Trace-Only:true ",
	"$JS.API.STREAM.DELETE.KV_B Nats-Trace-Dest:trace Nats-Trace-Only:true ",
	"$JS.API.DIRECT.GET.KV_B.$KV.B.k Nats-Trace-Dest:trace Nats-Trace-Only:true ",
	"$JS.API.CONSUMER.DELETE.KV_B.pull Nats-Trace-Dest:trace ",
}

// Each message has the answer, the effect and the trace that it has on a server.
func TestPublishedHeaders(t *testing.T) {
	for _, history := range []uint8{1, 5} {
		t.Run(fmt.Sprint("history ", history), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, ours := newPublisher(t, connect(t), history), newPublisher(t, overConnection(t), history)
				for _, m := range published {
					assert.Equal(t, server.publish(m), ours.publish(m), "%.200s", m)
				}
			})
		})
	}
}

// batched are the messages of atomic batches: the ID of the batch, the number, the key, other headers, and the body.
var batched = []string{
	"a 1 k 1", "a 2 l Nats-Msg-Id:1 2", "a 3 m Nats-Batch-Commit:1 3",
	"a 2 k 1", "a 1001 k 1", "a 1002 k Nats-Batch-Commit:eob ", "a x k 1",
	"b 1 k 4", "b 2 l 5", "b 3 m Nats-Batch-Commit:eob ",
	"one 1 k Nats-Batch-Commit:1 6", "none 1 k Nats-Batch-Commit:eob ",
	"gap 1 k 7", "gap 3 l 7", "gap 2 l 7",
	"what 1 k 7", "what 2 l Nats-Batch-Commit:yes 7", "what 3 l Nats-Batch-Commit:1 7",
	"level 1 k Nats-Required-Api-Level:1 7", "level 2 l Nats-Required-Api-Level:99 7", "level 2 l Nats-Batch-Commit:1 7",
	"stale 1 k 7", "stale 2 l Nats-Expected-Last-Subject-Sequence:1 Nats-Batch-Commit:1 7",
	"exact 1 k Nats-Expected-Last-Sequence:6 7", "exact 2 l Nats-Expected-Last-Subject-Sequence:5 Nats-Batch-Commit:1 7",
	"late 1 k 8", "late 2 l Nats-Expected-Last-Sequence:8 Nats-Batch-Commit:1 8",
	"late 1 k 8", "late 2 l Nats-Expected-Last-Sequence:9 Nats-Batch-Commit:1 8",
	"twice 1 k Nats-Msg-Id:2 8", "twice 2 l Nats-Msg-Id:2 Nats-Batch-Commit:1 8",
	"known 1 k Nats-Msg-Id:2 8", "known 2 l Nats-Msg-Id:1 Nats-Batch-Commit:1 8",
	"id 1 k Nats-Expected-Last-Msg-Id:2 Nats-Batch-Commit:1 8",
	"incr 1 k 8", "incr 2 l Nats-Incr:1 8", "incr 3 m Nats-Batch-Commit:1 8",
	"markers 1 k KV-Operation:DEL ", "markers 2 l KV-Operation:PURGE Nats-Rollup:sub ", "markers 3 m Nats-Rollup:sub Nats-Batch-Commit:1 9",
	"all 1 k Nats-Rollup:all 9", "all 2 l Nats-Batch-Commit:1 9",
	"other 1 k 9", "other 2 l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.k Nats-Expected-Last-Subject-Sequence:0 Nats-Batch-Commit:1 9",
	"other 1 o.1 9", "other 2 l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.o.* Nats-Expected-Last-Subject-Sequence:0 Nats-Batch-Commit:1 9",
	"free 1 k 9", "free 2 l Nats-Expected-Last-Subject-Sequence-Subject:$KV.B.p.* Nats-Expected-Last-Subject-Sequence:0 Nats-Batch-Commit:1 9",
	"again 1 k 1", "again 2 l 2", "again 3 k 3", "again 4 k Nats-Batch-Commit:1 4",
	"revive 1 k KV-Operation:PURGE Nats-Rollup:sub ", "revive 2 k 5", "revive 3 k Nats-Batch-Commit:1 6",
	"gone 1 k 7", "gone 2 k KV-Operation:DEL Nats-Batch-Commit:1 ",
	"roll 1 k Nats-Rollup:sub 1", "roll 2 k Nats-Batch-Commit:1 2",
	"roll 1 k 1", "roll 2 k Nats-Rollup:sub Nats-Batch-Commit:1 2",
	"roll 1 k 1", "roll 2 k KV-Operation:PURGE Nats-Rollup:sub Nats-Batch-Commit:1 ",
	"roll 1 k 1", "roll 2 l Nats-Rollup:all Nats-Batch-Commit:1 2",
	"cas 1 new Nats-Expected-Last-Subject-Sequence:0 1", "cas 2 new Nats-Batch-Commit:1 2",
	"cas 1 newer 1", "cas 2 newer Nats-Expected-Last-Subject-Sequence:0 Nats-Batch-Commit:1 2",
	"0123456789012345678901234567890123456789012345678901234567890123456789 1 k Nats-Batch-Commit:1 1",
}

// Atomic batches have the answers and effects that they have on a server.
func TestAtomicBatches(t *testing.T) {
	for _, history := range []uint8{1, 5} {
		synctest.Test(t, func(t *testing.T) {
			server, ours := newPublisher(t, connect(t), history), newPublisher(t, overConnection(t), history)
			for _, p := range []*publisher{server, ours} {
				cfg := p.stream.CachedInfo().Config
				cfg.AllowAtomicPublish = true
				s, err := p.js.UpdateStream(t.Context(), cfg)
				require.NoError(t, err)
				require.Equal(t, "2", s.CachedInfo().Config.Metadata["_nats.req.level"])
			}
			for _, line := range batched {
				words := strings.SplitN(line, " ", 4)
				m := fmt.Sprintf("$KV.B.%s Nats-Batch-Id:%s Nats-Batch-Sequence:%s %s", words[2], words[0], words[1], words[3])
				assert.Equal(t, server.publish(m), ours.publish(m), line)
			}
			for _, p := range []*publisher{server, ours} { // a batch ends if its next message is late
				require.Equal(t, "\n", p.publish("$KV.B.k Nats-Batch-Id:slow Nats-Batch-Sequence:1 1")[:1])
				time.Sleep(11 * time.Second)
				require.Contains(t, p.publish("$KV.B.k Nats-Batch-Id:slow Nats-Batch-Sequence:2 1"), "incomplete")
				for i := range 51 {
					answer := p.publish(fmt.Sprintf("$KV.B.k Nats-Batch-Id:%d Nats-Batch-Sequence:1 1", i))
					require.Equal(t, i == 50, strings.Contains(answer, "too many inflight"), answer)
				}
			}
		})
	}
}

// A publisher sends messages to a bucket, and describes what becomes of them.
type publisher struct {
	*testing.T
	js            jetstream.JetStream
	stream        jetstream.Stream
	traces, plain *nats.Subscription
}

func newPublisher(t *testing.T, js jetstream.JetStream, history uint8) *publisher {
	p := &publisher{T: t, js: js}
	_, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: history})
	require.NoError(t, err)
	p.stream, err = js.Stream(t.Context(), "KV_B")
	require.NoError(t, err)
	_, err = js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "pull", AckPolicy: jetstream.AckNonePolicy})
	require.NoError(t, err)
	p.traces, err = js.Conn().SubscribeSync("trace")
	require.NoError(t, err)
	p.plain, err = js.Conn().QueueSubscribeSync("plain", "group")
	require.NoError(t, err)
	return p
}

// message returns the message that a line stands for.
func message(line string) *nats.Msg {
	words := strings.Split(line, " ")
	m := &nats.Msg{Subject: words[0], Header: nats.Header{}, Data: []byte(words[len(words)-1])}
	for _, header := range words[1 : len(words)-1] {
		name, value, _ := strings.Cut(header, ":")
		m.Header[name] = append(m.Header[name], value)
	}
	return m
}

// publish returns the answer to a message, what there is of it, and its trace.
func (p *publisher) publish(line string) string {
	var b strings.Builder
	ctx, cancel := context.WithTimeout(p.Context(), 10*time.Second)
	defer cancel()
	answer, err := p.js.Conn().RequestMsgWithContext(ctx, message(line))
	if err != nil {
		fmt.Fprintln(&b, err)
	} else {
		fmt.Fprintln(&b, strings.ReplaceAll(string(answer.Data), ": ", ":")+answer.Header.Get("Status"))
	}
	info, err := p.stream.Info(p.Context(), jetstream.WithSubjectFilter(">"))
	require.NoError(p, err)
	fmt.Fprintln(&b, info.State.LastSeq, info.State.Subjects)
	if last, err := p.stream.GetLastMsgForSubject(p.Context(), "$KV.B.k"); err == nil {
		maps.DeleteFunc(last.Header, func(name string, _ []string) bool { return strings.HasPrefix(name, "Nats-Expected-") })
		fmt.Fprintf(&b, "%v %s\n", last.Header, last.Data)
	}
	synctest.Wait()
	for _, sub := range []*nats.Subscription{p.plain, p.traces} {
		for n, _, err := sub.Pending(); n > 0; n-- {
			require.NoError(p, err)
			m, err := sub.NextMsgWithContext(p.Context())
			require.NoError(p, err)
			if sub == p.plain {
				fmt.Fprintf(&b, "plain %v %s\n", m.Header, m.Data)
				continue
			}
			b.WriteString(steps(p.T, m.Data))
		}
	}
	return b.String()
}

// steps returns the steps in the event of a trace. Those of subscribers are in any order.
func steps(t *testing.T, event []byte) string {
	var trace struct {
		Server  map[string]any
		Request map[string]any
		Events  []map[string]any
	}
	require.NoError(t, json.Unmarshal(event, &trace))
	for _, field := range []string{"name", "id", "host", "ver", "jetstream", "seq", "time"} {
		require.Contains(t, trace.Server, field)
	}
	steps := []string{fmt.Sprint(trace.Request)}
	for _, step := range trace.Events {
		require.Contains(t, step, "ts")
		for _, field := range []string{"ts", "cid"} {
			delete(step, field)
		}
		if step["error"] != nil { // a server has other words here than in its answer
			step["error"] = "some"
			delete(step, "subject")
		}
		steps = append(steps, fmt.Sprint(step))
	}
	slices.Sort(steps[1:])
	return strings.Join(steps, "\n") + "\n"
}
