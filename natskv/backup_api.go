package natskv

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/header"
	"github.com/revkv/kv/natskv/internal/broker"
	"github.com/revkv/kv/store"
)

// Clients back up and restore a stream in chunks, as "nats backup stream" and "nats backup restore stream" do:
//
//	$JS.API.STREAM.SNAPSHOT.STREAM        begins a backup; the chunks go to the subject that the client names
//	$JS.SNAPSHOT.ACK.STREAM.ID.SIZE.N     a chunk has arrived
//	$JS.API.STREAM.RESTORE.STREAM         begins to restore; the answer names the subject for the chunks
//	$JS.SNAPSHOT.RESTORE.STREAM.ID        a chunk; an empty one is the last
const (
	transferPrefix = "$JS.SNAPSHOT."
	backupAcks     = transferPrefix + "ACK."
	restoreChunks  = transferPrefix + "RESTORE."
)

// transferTimeout is how long a backup or restore waits for the client.
const transferTimeout = 5 * time.Second

// transfers are the backups and restores in progress.
type transfers struct {
	mu   sync.Mutex
	open map[string]transfer // by ID
}

type transfer struct {
	receive    func(*broker.Message)
	cancel     context.CancelFunc
	subscribed chan struct{} // gets a value after a new subscription; nil if that does not matter
}

// begin adds a transfer and returns its ID.
func (t *transfers) begin(added transfer) (id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.open == nil {
		t.open = map[string]transfer{}
	}
	id = rand.Text()
	t.open[id] = added
	return id
}

func (t *transfers) end(id string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if open, ok := t.open[id]; ok {
		open.cancel()
		delete(t.open, id)
	}
}

// subscribed tells the transfers that there is a new subscription.
func (t *transfers) subscribed() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, open := range t.open {
		select {
		case open.subscribed <- struct{}{}:
		default: // it will look anyway
		}
	}
}

// close cancels all transfers.
func (t *transfers) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, open := range t.open {
		open.cancel()
	}
}

// receive passes on a message of a client. The rest of its subject is KIND.STREAM.ID, and maybe more.
func (t *transfers) receive(rest string, m *broker.Message) {
	tokens := strings.Split(rest, ".")
	if len(tokens) < 3 {
		return
	}
	t.mu.Lock()
	open, ok := t.open[tokens[2]]
	t.mu.Unlock()
	if ok {
		open.receive(m)
	}
}

// backUpStream answers with the description of a stream, and then sends its contents. Consumers are left out.
func (a *api) backUpStream(ctx context.Context, r *request) (any, error) {
	wanted := struct {
		Deliver     string `json:"deliver_subject"`
		NoConsumers bool   `json:"no_consumers"`
		ChunkSize   int    `json:"chunk_size"`
		WindowSize  int    `json:"window_size"`
		Check       bool   `json:"jsck"` // every value is checked anyway
	}{}
	if len(bytes.TrimSpace(r.body)) == 0 {
		return nil, errBadRequest
	}
	b, err := a.bucket(ctx, r.stream)
	if err != nil {
		return nil, err
	}
	if err := r.read(&wanted); err != nil {
		return nil, err
	}
	if wanted.Deliver == "" || strings.HasPrefix(wanted.Deliver, "$") || strings.ContainsAny(wanted.Deliver, "*> \t\r\n") {
		return nil, apiError(400, codeSnapshotDeliver, "deliver subject not valid")
	}
	failed := func(err error) error {
		return apiError(500, codeSnapshot, "snapshot failed: "+a.checkOpen(err).Error())
	}
	ctx, cancel := context.WithCancel(ctx)
	s, err := openSnapshot(ctx, b)
	if err != nil {
		cancel()
		return nil, failed(err)
	}
	need, err := needsOf(ctx, b)
	if err != nil {
		s.close()
		cancel()
		return nil, failed(err)
	}
	described := s.describe(&need, need.bytes/8) // for concurrent writes
	size := min(max(cmp.Or(wanted.ChunkSize, 128<<10), 1<<10), 1<<20)
	most := max(min(cmp.Or(wanted.WindowSize, 8<<20), 32<<20)/size, 1)
	c := &chunks{
		ctx: ctx, api: a, to: wanted.Deliver, subscribed: make(chan struct{}, 1), buf: make([]byte, 0, size), free: make(chan struct{}, most),
	}
	for range most {
		c.free <- struct{}{}
	}
	id := a.transfers.begin(transfer{c.acknowledged, cancel, c.subscribed})
	c.reply = backupAcks + r.stream + "." + id
	r.then = func() {
		go func() {
			defer a.transfers.end(id)
			defer s.close()
			status := "204"
			if err := c.send(s, &described.Config.StreamConfig); err != nil {
				status = "500 " + strings.NewReplacer("\r", " ", "\n", " ").Replace(err.Error())
			}
			a.broker.Send(&broker.Message{Subject: c.to, Header: []byte("NATS/1.0 " + status + "\r\n\r\n")})
		}()
	}
	return described, nil
}

// needsOf returns what the messages of a bucket need. It does not read values.
func needsOf(ctx context.Context, b *kv.Bucket) (need needs, err error) {
	w, err := b.Watch(ctx, ">", kv.IncludeHistory(), kv.MetaOnly(), kv.AnyKey())
	if err != nil {
		return need, err
	}
	defer w.Stop()
	cfg := b.Config()
	for {
		e, err := w.Next(ctx)
		if err != nil || e.CaughtUp {
			return need, err
		}
		r := store.Record{Revision: e.Revision, Operation: store.Operation(e.Operation), Key: e.Key, Created: e.Created.UnixNano()}
		if text := header.Encode(e.Headers); text != "" {
			r.Operation, r.Value = r.Operation|store.HasHeaders, []byte(text)
		}
		if !e.Expires.IsZero() && e.Expires.Sub(e.Created) != cfg.TTL {
			r.Deadline = e.Expires.UnixNano()
		}
		m := messageOf(b.Name(), &r)
		need.add(&m, e.Size, r.Deadline != 0)
	}
}

// chunks sends a backup to a client. Each chunk takes a token from free, and its acknowledgement returns it.
type chunks struct {
	ctx        context.Context
	api        *api
	to         string
	subscribed chan struct{}
	reply      string
	buf        []byte // a chunk that is not full
	free       chan struct{}
	sent       int
}

// awaitClient waits until the client has subscribed. Some do so after the answer, and have a subscription with a
// wildcard before, which drops the chunks.
func (c *chunks) awaitClient() {
	timer := time.NewTimer(2 * time.Second)
	defer timer.Stop()
	for !c.api.broker.WantedAlone(c.to) {
		select {
		case <-c.subscribed:
		case <-c.ctx.Done():
			return
		case <-timer.C: // the only subscription has a wildcard
			return
		}
	}
}

func (c *chunks) acknowledged(*broker.Message) {
	select {
	case c.free <- struct{}{}:
	default: // there was no such chunk
	}
}

// send sends a snapshot. The client has the configuration of the stream.
func (c *chunks) send(s *snapshot, cfg *jetstream.StreamConfig) error {
	c.awaitClient()
	need, err := s.write(c)
	if err == nil && len(c.buf) > 0 {
		err = c.flush()
	}
	if err == nil && !need.fit(cfg) {
		err = errors.New("the bucket has changed during the backup: try again")
	}
	return err
}

// Write implements io.Writer.
func (c *chunks) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(n+cap(c.buf)-len(c.buf), len(p))]
		c.buf = append(c.buf, part...)
		if n += len(part); len(c.buf) == cap(c.buf) {
			err = c.flush()
		}
	}
	return n, err
}

func (c *chunks) flush() error {
	timer := time.NewTimer(transferTimeout)
	defer timer.Stop()
	select {
	case <-c.free:
	case <-c.ctx.Done():
		return c.ctx.Err()
	case <-timer.C:
		return errors.New("the client does not acknowledge the chunks")
	}
	c.sent++
	m := broker.Message{Subject: c.to, Reply: fmt.Sprintf("%s.%d.%d", c.reply, len(c.buf), c.sent), Body: c.buf}
	if c.api.broker.Send(&m) == 0 {
		return errors.New("no interest")
	}
	c.buf = c.buf[:0]
	return nil
}

// restoreStream answers with the subject for the contents of a stream.
func (a *api) restoreStream(ctx context.Context, r *request) (any, error) {
	var wanted struct {
		Config jetstream.StreamConfig `json:"config"`
		State  wireState              `json:"state"`
	}
	if len(bytes.TrimSpace(r.body)) == 0 {
		return nil, errBadRequest
	}
	if err := r.read(&wanted); err != nil {
		return nil, err
	}
	wanted.Config.Name = cmp.Or(wanted.Config.Name, r.stream)
	if wanted.Config.Name != r.stream {
		return nil, apiError(400, codeStreamMismatch, "stream name in subject does not match request")
	}
	client, set, err := bucketConfig(&wanted.Config)
	if err == nil {
		err = checkStored(client)
	}
	if err != nil {
		return nil, err
	}
	if _, err := a.bucket(ctx, r.stream); err == nil {
		return nil, apiError(400, codeRestoreExists, "stream name already in use, cannot restore")
	}
	cfg := engineConfig(kv.Config{}, client, set)
	file, err := os.CreateTemp("", "natskv-restore-*")
	if err != nil {
		return nil, restoreFailed(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	in := &restore{api: a, ctx: ctx, file: file, source: streamSource{cfg, subjectsOf(&wanted.Config), "the backup", file}}
	in.id = a.transfers.begin(transfer{in.receive, cancel, nil})
	in.idle = time.AfterFunc(transferTimeout, in.end)
	context.AfterFunc(ctx, in.end)
	return struct {
		Deliver string `json:"deliver_subject"`
	}{restoreChunks + r.stream + "." + in.id}, nil
}

func restoreFailed(err error) error {
	return apiError(500, codeRestore, "restore failed: "+err.Error())
}

// A restore collects the backup of a stream in a temporary file, and then creates the bucket.
type restore struct {
	api    *api
	ctx    context.Context
	id     string
	source streamSource
	idle   *time.Timer

	mu   sync.Mutex
	file *os.File // nil when the restore has ended
}

// end removes the file.
func (in *restore) end() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.remove()
}

func (in *restore) remove() {
	if in.file != nil {
		_ = errors.Join(in.file.Close(), os.Remove(in.file.Name())) // nobody needs it any more
		in.file = nil
		in.idle.Stop()
		go in.api.transfers.end(in.id) // which may be waiting for this
	}
}

// receive takes a chunk.
func (in *restore) receive(m *broker.Message) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.file == nil || !strings.HasPrefix(m.Subject, restoreChunks) {
		return
	}
	in.idle.Reset(transferTimeout)
	if len(m.Body) > 0 {
		_, err := in.file.Write(m.Body)
		if err != nil {
			in.remove()
			in.api.answer(m.Reply, encodeAnswer("stream_create", nil, restoreFailed(err)))
			return
		}
		in.api.answer(m.Reply, nil)
		return
	}
	in.idle.Stop()
	reply := m.Reply
	go func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.file == nil {
			return
		}
		info, err := in.finish()
		in.remove()
		in.api.answer(reply, encodeAnswer("stream_create", info, err))
	}()
}

// finish creates the bucket.
func (in *restore) finish() (any, error) {
	b, err := importStream(in.ctx, in.api.db, "", &in.source)
	if err != nil {
		return nil, restoreFailed(in.api.checkOpen(err))
	}
	info, err := streamInfo(in.ctx, b)
	if err != nil {
		return nil, err
	}
	addVersion(info.Config.Metadata)
	return info, nil
}
