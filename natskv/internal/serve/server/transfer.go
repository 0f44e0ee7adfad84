package server

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/crypt"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/files/backup"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// Clients such as "nats backup stream" transfer a backup in chunks:
//
//	$JS.API.STREAM.SNAPSHOT.STREAM        starts a backup to a subject of the client
//	$JS.SNAPSHOT.ACK.STREAM.ID.SIZE.N     acknowledges a chunk
//	$JS.API.STREAM.RESTORE.STREAM         starts a restore; the response names a subject
//	$JS.SNAPSHOT.RESTORE.STREAM.ID        a chunk; an empty one is the last
const (
	transferPrefix = "$JS.SNAPSHOT."
	backupAcks     = transferPrefix + "ACK."
	restoreChunks  = transferPrefix + "RESTORE."
)

// Defaults and limits of a backup's chunk size and flow control window, as in nats-server.
const (
	minChunkSize     = 1 << 10
	defaultChunkSize = 128 << 10
	maxChunkSize     = 1 << 20
	defaultWindow    = 8 << 20
	maxWindow        = 32 << 20
)

const (
	transferIdleTimeout = 5 * time.Second
	subscribeTimeout    = 2 * time.Second
	subscribePoll       = 5 * time.Millisecond
)

// A transfer is a running backup or restore. It has its own goroutine.
type transfer struct {
	ctx      context.Context
	cancel   context.CancelFunc
	subject  string               // the prefix of the client's messages
	messages chan *broker.Message // from the client
}

// beginTransfer registers a transfer that buffers up to unread messages of the client.
func (a *api) beginTransfer(prefix, stream string, unread int) *transfer {
	id := rand.Text()
	t := &transfer{subject: prefix + stream + "." + id, messages: make(chan *broker.Message, unread)}
	t.ctx, t.cancel = context.WithCancel(a.ctx)
	a.transfers.Store(id, t)
	context.AfterFunc(t.ctx, func() { a.transfers.Delete(id) })
	return t
}

// routeToTransfer passes a message to its transfer, and reports whether that exists. rest begins
// with KIND.STREAM.ID.
func (a *api) routeToTransfer(rest string, m *broker.Message) bool {
	found, _ := a.transfers.Load(token(rest, 2))
	t, ok := found.(*transfer)
	if !ok || !strings.HasPrefix(m.Subject, t.subject) {
		return false
	}
	select {
	case t.messages <- m.Clone():
	case <-t.ctx.Done():
	}
	return true
}

// next waits for a message of the client. It returns nil after a timeout, or if the server closes.
func (t *transfer) next() *broker.Message {
	select {
	case m := <-t.messages:
		return m
	case <-t.ctx.Done():
	case <-time.After(transferIdleTimeout):
	}
	return nil
}

// backUpStream responds with the description of a stream, and then sends its messages. Consumers
// are omitted.
func (a *api) backUpStream(ctx context.Context, r *request) (any, error) {
	var wanted struct {
		Deliver     string `json:"deliver_subject"`
		NoConsumers bool   `json:"no_consumers"`
		ChunkSize   int    `json:"chunk_size"`
		WindowSize  int    `json:"window_size"`
		Check       bool   `json:"jsck"` // every value is checked anyway
	}
	b, err := a.readFor(ctx, r, &wanted)
	if err != nil {
		return nil, err
	}
	if !broker.IsLiteral(wanted.Deliver) || strings.HasPrefix(wanted.Deliver, "$") {
		return nil, jserr.New(400, jserr.CodeSnapshotSubject, "deliver subject not valid")
	}
	s, err := backup.OpenSnapshot(a.ctx, b)
	if err != nil {
		return nil, snapshotFailed(err)
	}
	usage, err := s.UsageOf(ctx, b)
	if err != nil {
		s.Close()
		return nil, snapshotFailed(err)
	}
	description := s.Describe(&usage, usage.Bytes/8) // the usage may differ from that of the snapshot
	size := min(max(cmp.Or(wanted.ChunkSize, defaultChunkSize), minChunkSize), maxChunkSize)
	window := max(min(cmp.Or(wanted.WindowSize, defaultWindow), maxWindow)/size, 1)
	c := &chunkWriter{
		transfer: a.beginTransfer(backupAcks, r.stream, window),
		broker:   a.broker,
		to:       wanted.Deliver,
		size:     size,
		window:   window,
	}
	r.then = func() { go c.send(s, &description.Config.StreamConfig) }
	return description, nil
}

func snapshotFailed(err error) error {
	return jserr.New(500, jserr.CodeSnapshotFailed, "snapshot failed: "+err.Error())
}

// A chunkWriter sends a backup to a client, which acknowledges each chunk.
type chunkWriter struct {
	*transfer
	broker *broker.Broker
	to     string
	size   int // the maximum size of a chunk
	window int // the maximum number of unacknowledged chunks
	sent   int
}

// send sends a snapshot and a final status. cfg is the configuration that the client has received.
func (c *chunkWriter) send(s *backup.Snapshot, cfg *jetstream.StreamConfig) {
	defer c.cancel()
	defer s.Close()
	if !c.awaitSubscriber() {
		return
	}
	status := "204"
	if err := c.writeSnapshot(s, cfg); err != nil {
		status = statusOf(err)
	}
	c.broker.Send(broker.Status(c.to, status))
}

// awaitSubscriber waits for a literal subscription, and returns false if the server closes. Some
// clients subscribe only after the response, and until then their wildcard inbox would discard the
// chunks. Other clients use a wildcard on purpose, so the wait is limited.
func (c *chunkWriter) awaitSubscriber() bool {
	deadline := time.Now().Add(subscribeTimeout)
	for !c.broker.HasLiteralSubscriber(c.to) && time.Now().Before(deadline) {
		select {
		case <-c.ctx.Done():
			return false
		case <-time.After(subscribePoll):
		}
	}
	return true
}

func (c *chunkWriter) writeSnapshot(s *backup.Snapshot, cfg *jetstream.StreamConfig) error {
	w := bufio.NewWriterSize(c, c.size)
	usage, err := s.Write(w, cfg.AllowMsgTTL) // UsageOf misses TTLs that the bucket's TTL cuts short
	if err != nil {
		return err
	}
	if err := w.Flush(); err != nil {
		return err
	}
	if !usage.Fits(cfg) {
		return errors.New("the bucket has changed during the backup: try again")
	}
	return nil
}

// Write implements io.Writer.
func (c *chunkWriter) Write(p []byte) (n int, err error) {
	for chunk := range slices.Chunk(p, c.size) {
		c.sent++
		if c.sent > c.window && c.next() == nil {
			return n, errors.New("the client does not acknowledge the chunks")
		}
		ackSubject := fmt.Sprintf("%s.%d.%d", c.subject, len(chunk), c.sent)
		if c.broker.Send(&broker.Message{Subject: c.to, Reply: ackSubject, Body: chunk}) == 0 {
			return n, errors.New("no interest")
		}
		n += len(chunk)
	}
	return n, nil
}

// restoreStream responds with the subject to which the client sends the backup.
func (a *api) restoreStream(ctx context.Context, r *request) (any, error) {
	var wanted struct {
		Config jetstream.StreamConfig `json:"config"`
		State  streamcfg.WireState    `json:"state"`
	}
	if err := r.read(&wanted); err != nil {
		return nil, err
	}
	wanted.Config.Name = cmp.Or(wanted.Config.Name, r.stream)
	if wanted.Config.Name != r.stream {
		return nil, jserr.ErrOtherName
	}
	client, set, err := streamcfg.BucketConfig(&wanted.Config)
	if err != nil {
		return nil, err
	}
	if err := streamcfg.CheckStored(client, acceptsReplicas(a.db)); err != nil {
		return nil, err
	}
	if _, err := a.bucket(ctx, r.stream); err == nil {
		return nil, jserr.New(400, jserr.CodeRestoreNameInUse, "stream name already in use, cannot restore")
	}
	file, err := os.CreateTemp("", "natskv-restore-*")
	if err != nil {
		return nil, restoreFailed(fmt.Errorf("the temporary directory of the server (TMPDIR): %w", err))
	}
	source := &backup.Source{
		Config:   streamcfg.EngineConfig(kv.Config{}, client, set),
		Subjects: streamcfg.SubjectsOf(&wanted.Config).Stored(),
		Doubts:   onserver.DoubtsOf(wanted.Config.Metadata),
		Name:     "the backup",

		IgnoresTTLs: !onserver.TraitsOf(wanted.Config).ExpiresKeys(),
	}
	t := a.beginTransfer(restoreChunks, r.stream, 0)
	go func() {
		defer t.cancel()
		to, info, err := a.receiveStream(t, crypt.NewSpool(file, inside.KV.KeysOf(a.db)), source)
		_ = file.Close()
		_ = os.Remove(file.Name())
		if err != nil {
			err = restoreFailed(err)
		}
		a.answer(to, encodeResponse("stream_create", info, err))
	}()
	return fields{"deliver_subject": t.subject}, nil
}

func restoreFailed(err error) error {
	return jserr.New(500, jserr.CodeRestoreFailed, "restore failed: "+err.Error())
}

// receiveStream spools the chunks of a backup to a file, and then creates the bucket.
// It returns the subject for the final response, or "" if the client has timed out.
func (a *api) receiveStream(t *transfer, file *crypt.Spool, source *backup.Source) (to string, info *streamcfg.WireInfo, err error) {
	for m := t.next(); m != nil; m = t.next() {
		if len(m.Body) == 0 {
			source.File = file.Reader()
			b, err := backup.ImportStream(t.ctx, a.db, "", source, seam.ImportOptions{})
			if err != nil {
				return m.Reply, nil, err
			}
			RepublishBucket(a.db, b)
			info, err := a.describe(t.ctx, b)
			return m.Reply, info, err
		}
		if _, err := file.Write(m.Body); err != nil {
			return m.Reply, nil, err
		}
		a.answer(m.Reply, nil)
	}
	return "", nil, context.Canceled
}
