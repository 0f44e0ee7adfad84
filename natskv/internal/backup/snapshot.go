package backup

import (
	"context"
	"io"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/jsonl"
	"github.com/revkv/kv/natskv/internal/archive"
	"github.com/revkv/kv/natskv/internal/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
)

// A Snapshot is a consistent view of a bucket that can be written once.
type Snapshot struct {
	config kv.Config
	state  streamcfg.WireState // only LastSeq is of the snapshot; the rest is slightly older
	lines  *jsonl.Reader
	Close  func()
}

// OpenSnapshot opens a snapshot of a bucket. The caller closes it.
func OpenSnapshot(ctx context.Context, b *kv.Bucket) (*Snapshot, error) {
	info, err := streamcfg.StreamInfo(ctx, b)
	if err != nil {
		return nil, err
	}
	lines, stop := Piped(func(w io.Writer) error { return b.Export(ctx, w) })
	s := &Snapshot{state: info.State, lines: jsonl.NewReader(lines, kv.MaxValueLength), Close: func() { _ = stop() }}
	s.state.LastSeq, err = s.lines.Header(&s.config)
	if err != nil {
		s.Close()
		return nil, err
	}
	s.state.Consumers = 0
	s.state.FirstSeq = max(s.state.FirstSeq, min(s.state.LastSeq, 1)) // 0 only if there never was a message
	return s, nil
}

// Write writes the snapshot as a stream archive, and returns its usage. Unless allTTLs is set, it
// omits per-key TTLs that the bucket's TTL cuts short.
func (s *Snapshot) Write(w io.Writer, allTTLs bool) (Usage, error) {
	var usage Usage
	stream, err := archive.NewWriter(w, &s.state)
	if err != nil {
		return usage, err
	}
	for {
		r, err := s.lines.Next()
		if err == io.EOF {
			return usage, stream.Close()
		}
		if err != nil {
			return usage, err
		}
		e := s.entryOf(&r, allTTLs)
		if err := stream.Write(usage.add(&e)); err != nil {
			return usage, err
		}
	}
}

func (s *Snapshot) entryOf(r *store.Record, allTTLs bool) kv.Entry {
	e := message.EntryOf(s.config.Bucket, r)
	expiresFirst := s.config.TTL == 0 || r.Deadline-r.Created < int64(s.config.TTL)
	if !allTTLs && !expiresFirst {
		e.Expires = time.Time{}
	}
	return e
}

// A StreamBackup describes a stream in backup.json and for clients.
type StreamBackup struct {
	Config streamcfg.WireConfig `json:"config"`
	State  streamcfg.WireState  `json:"state"`
}

// Describe returns the description of the stream, with limits raised so that a server accepts the
// given usage plus extraBytes.
func (s *Snapshot) Describe(usage *Usage, extraBytes uint64) *StreamBackup {
	client := streamcfg.ClientConfig(&s.config)
	cfg := streamcfg.StreamConfig(&client, streamcfg.SettingsOf(&s.config))
	if usage.hasTTL {
		cfg.AllowMsgTTL = true
		cfg.Metadata[streamcfg.NeededMetadata] = max(cfg.Metadata[streamcfg.NeededMetadata], "1")
	}
	if cfg.MaxMsgSize > 0 {
		cfg.MaxMsgSize = max(cfg.MaxMsgSize, int32(usage.maxMessageSize))
	}
	if cfg.MaxBytes > 0 {
		cfg.MaxBytes = max(cfg.MaxBytes, int64(usage.Bytes+extraBytes))
	}
	s.state.Msgs = usage.messages
	s.state.Bytes = usage.Bytes
	return &StreamBackup{streamcfg.NewWireConfig(cfg), s.state}
}

// Usage is what the messages of a bucket require of a server. A server counts more bytes than the
// engine, so they can exceed the limits of their bucket.
type Usage struct {
	Bytes          uint64 // in the file store of a server
	messages       uint64
	maxMessageSize int  // of headers and value
	hasTTL         bool // a message has its own TTL
}

// add accounts for an entry and returns its message. The entry may lack its value. Its Expires must
// be zero unless it has its own TTL.
func (u *Usage) add(e *kv.Entry) *archive.Message {
	lines := message.AppendStoredLines(nil, e)
	if !e.Expires.IsZero() {
		u.hasTTL = true
		lines = appendExpiry(lines, e)
	}
	m := &archive.Message{
		Subject:  streamcfg.SubjectOf(e.Bucket, e.Key),
		Sequence: e.Revision,
		Time:     e.Created.UnixNano(),
		Header:   message.WholeHeader(lines),
		Data:     message.BodyOf(e),
	}
	unread := max(e.Size-len(m.Data), 0)
	u.messages++
	u.maxMessageSize = max(u.maxMessageSize, len(m.Header)+len(m.Data)+unread)
	u.Bytes += uint64(m.StoredSize() + unread)
	return m
}

// appendExpiry appends the header lines for an entry's own TTL, rounded up to whole seconds.
func appendExpiry(lines []byte, e *kv.Entry) []byte {
	ttl := e.Expires.Sub(e.Created)
	if e.Operation == kv.Purge && ttl%time.Second == 0 { // see explicitPurgeOffset in package message
		lines = message.AppendLine(lines, message.ReasonHeader, "MaxAge")
	}
	return message.AppendLine(lines, message.TTLHeader, message.ServerTTL(ttl).String())
}

// Fits reports whether the usage is within the limits of a stream.
func (u *Usage) Fits(cfg *jetstream.StreamConfig) bool {
	return (!u.hasTTL || cfg.AllowMsgTTL) &&
		(cfg.MaxMsgSize <= 0 || u.maxMessageSize <= int(cfg.MaxMsgSize)) &&
		(cfg.MaxBytes <= 0 || u.Bytes <= uint64(cfg.MaxBytes))
}

// UsageOf returns the current usage of a bucket, without reading values.
func UsageOf(ctx context.Context, b *kv.Bucket) (usage Usage, err error) {
	cfg := b.Config()
	s := message.Scan(ctx, b, nil, kv.IncludeHistory(), kv.MetaOnly())
	for e := range s.Entries {
		if e.Expires.Sub(e.Created) == cfg.TTL {
			e.Expires = time.Time{}
		}
		usage.add(&e)
	}
	return usage, s.Err
}
