package server

import (
	"bytes"
	"context"
	"fmt"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

const (
	// maxWriteMemory limits the memory of a server's writes that wait for the disk.
	maxWriteMemory = 4 * broker.MaxPayload
	// writeOverhead is what a waiting write costs in addition to its message.
	writeOverhead = 8 << 10
)

// publish writes a message whose subject, without the prefix, is BUCKET.KEY. It reports whether the
// bucket exists and accepts the subject.
//
// The acknowledgement follows when the write is durable. Later writes of the connection are
// accepted in order in the meantime, and share a group commit.
func (a *api) publish(from *broker.Conn, subject string, in *broker.Message) bool {
	ctx := context.Background() // a write proceeds even if its client disconnects
	name, key, hasKey := strings.Cut(subject, ".")
	b, err := a.lookUp(ctx, name)
	if err != nil || !hasKey {
		return false
	}
	cfg := b.Config()
	if streamcfg.SettingsOf(&cfg).NoDots && strings.Contains(key, ".") {
		return false
	}
	wire := wireMessage{key: key, header: in.Header, body: bytes.Clone(in.Body)}
	m := wire.parse()
	if m.Get(batchIDHeader) != "" && !in.OnlyTraced() {
		a.answer(in.Reply, a.stream(b).addToBatch(ctx, from, newBatchMessage(wire, m, in.Reply != "")))
		return true
	}
	p := &publication{
		api: a, from: from, bucket: b, message: m, memory: wire.memory(),
		subject: in.Subject, reply: in.Reply, trace: in.Trace, dryRun: in.OnlyTraced(),
	}
	p.write(ctx, &cfg)
	return true
}

// A wireMessage is a write as the client has sent it. Parsed headers take many times the memory.
type wireMessage struct {
	key          string
	header, body []byte
}

// parse returns the parsed message, which shares the body of w.
func (w wireMessage) parse() *message.Message {
	m := &message.Message{Key: w.key, Value: w.body, HeaderBytes: len(w.header), AnyKey: true}
	m.Parse(broker.ParseHeaders(w.header))
	return m
}

// memory estimates the heap that the message takes while it is parsed.
func (w wireMessage) memory() int {
	const (
		perMessage    = 512
		perHeaderLine = 160 // a map entry and a slice of values; see TestBatchMemory
	)
	headerLines := bytes.Count(w.header, []byte("\n"))
	return perMessage + len(w.key) + len(w.header) + len(w.body) + perHeaderLine*headerLines
}

// A publication is a single write from its arrival to its acknowledgement.
type publication struct {
	api     *api
	from    *broker.Conn
	bucket  *kv.Bucket
	message *message.Message
	memory  int
	subject string
	reply   string
	trace   *broker.Trace
	dryRun  bool

	claimed     *messageIDs // holds the claim of the message ID, or nil
	duplicateOf uint64      // the revision of an earlier message with the same ID, or 0
}

// write validates and writes the message, and arranges for finish to be called once.
func (p *publication) write(ctx context.Context, cfg *kv.Config) {
	m := p.message
	if err := m.Check(ctx, p.bucket, cfg); err != nil {
		p.finish(0, err)
		return
	}
	if err := p.claimID(ctx); err != nil {
		p.finish(0, err)
		return
	}
	switch {
	case p.duplicateOf > 0:
		// nats-server detects a duplicate before it checks these two, but after the other conditions.
		m.LastID = ""
		m.Rollup = ""
		p.finish(0, message.DryRun(ctx, p.bucket, m))
	case p.dryRun:
		p.from.Writing.Wait()
		p.finish(0, message.DryRun(ctx, p.bucket, m))
	case p.trace != nil || m.NeedsTransaction(cfg): // blocks the connection until the write is durable
		p.from.Writing.Wait() // conditions apply to the state after the connection's earlier writes
		p.finish(message.WriteAll(ctx, p.bucket, m))
	default:
		p.submit(ctx, cfg)
	}
}

// claimID claims the ID of the message, if it has one, or finds that the message is a duplicate.
func (p *publication) claimID(ctx context.Context) error {
	if p.message.Get(message.IDHeader) == "" {
		return nil
	}
	ids := &p.api.stream(p.bucket).ids
	_, duplicateOf, err := ids.claim(ctx, p.bucket, p.message)
	if err != nil {
		return err
	}
	p.duplicateOf = duplicateOf
	if duplicateOf == 0 {
		p.claimed = ids
	}
	return nil
}

// submit queues the write. It blocks only while too much memory waits for the disk.
func (p *publication) submit(ctx context.Context, cfg *kv.Config) {
	memory := int64(min(p.memory+writeOverhead, maxWriteMemory))
	if err := p.api.writeMemory.Acquire(ctx, memory); err != nil {
		p.finish(0, err)
		return
	}
	p.from.Writing.Add(1)
	p.bucket.Submit(ctx, p.message.Op(cfg), func(revision uint64, err error) {
		p.api.writeMemory.Release(memory)
		p.from.Writing.Done()
		p.finish(revision, err)
	})
}

// finish releases the message ID and acknowledges the write.
func (p *publication) finish(revision uint64, err error) {
	name := p.bucket.Name()
	if p.claimed != nil {
		p.claimed.release(revision, p.message)
	}
	if p.trace != nil {
		p.trace.Add("js", "stream", streamcfg.StreamPrefix+name, "subject", p.subject, "error", jserr.Text(err))
	}
	if p.reply == "" || p.dryRun && err == nil {
		return
	}
	switch {
	case err != nil:
		p.api.answer(p.reply, rejectionAck(name, err))
	case p.duplicateOf > 0:
		p.api.answer(p.reply, publishAck(name, p.duplicateOf, `,"duplicate":true`))
	default:
		p.api.answer(p.reply, publishAck(name, revision, ""))
	}
}

// publishAck returns the response to an accepted write. extraFields is JSON with a leading comma.
func publishAck(bucket string, revision uint64, extraFields string) []byte {
	ack := make([]byte, 0, 64)
	return fmt.Appendf(ack, `{"stream":"%s%s","seq":%d%s}`, streamcfg.StreamPrefix, bucket, revision, extraFields)
}

// rejectionAck returns the response to a rejected write.
func rejectionAck(bucket string, err error) []byte {
	cause := broker.JSON(jserr.From(jserr.ForWrite(err)))
	return fmt.Appendf(nil, `{"error":%s,"stream":"%s%s","seq":0}`, cause, streamcfg.StreamPrefix, bucket)
}
