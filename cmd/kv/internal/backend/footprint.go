package backend

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/store"
)

// A Footprint is the effect of a write on the size that Config.MaxBytes limits.
type Footprint struct {
	Growth     int64 // the new revision, less the one that it trims
	NeedsSpace bool  // a full bucket rejects the write
	Spare      int64 // must be free afterwards, because a NATS server trims only after its check
}

// FootprintOf returns the footprint that a write would have now.
func FootprintOf(ctx context.Context, b Bucket, w Write) (Footprint, error) {
	if remote, ok := b.(*Remote); ok && !remote.isServed() {
		return remote.footprintOf(ctx, w)
	}
	history, err := b.History(ctx, w.Key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrInvalidKey) {
		return Footprint{}, err
	}
	growth := revisionSize(w.Key, w.Value, w.Headers)
	if len(history) >= max(int(b.Config().History), 1) {
		growth -= revisionSize(w.Key, history[0].Value, history[0].Headers)
	}
	return Footprint{Growth: growth, NeedsSpace: growth > 0 && w.operation() == store.Put}, nil
}

// revisionSize returns what a revision counts in a directory.
func revisionSize(key string, value []byte, headers map[string][]string) int64 {
	var r store.Record
	r.SetHeaders(headers)
	return int64(len(key) + len(value) + len(r.Value))
}

func (b *Remote) footprintOf(ctx context.Context, w Write) (Footprint, error) {
	msg, err := b.messageOf(w)
	if err != nil {
		return Footprint{}, err
	}
	msg.Subject = b.subject(w.Key) // without the prefix of a domain
	if w.isConditional() {
		guardKey(msg, w.Revision)
	}
	trimmed, err := b.trimmedSize(ctx, w.Key)
	growth := b.storedSize(msg) - trimmed
	return Footprint{Growth: growth, NeedsSpace: growth > 0, Spare: trimmed}, err
}

// directGetHeaders are those that a server adds to a stored message in its response.
var directGetHeaders = []string{
	jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer,
	jetstream.LastSequenceHeader, "Nats-Num-Pending",
}

// trimmedSize returns the size of the message that the next write of a key trims, or 0.
func (b *Remote) trimmedSize(ctx context.Context, key string) (int64, error) {
	if b.keepsHistory() {
		count, err := b.onServer().Count(ctx, key)
		if err != nil || int64(count) != b.StreamConfig().MaxMsgsPerSubject {
			return 0, err
		}
	}
	oldest, err := b.stream.GetMsg(ctx, 1, jetstream.WithGetMsgSubject(b.subject(key)))
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	for _, name := range directGetHeaders {
		delete(oldest.Header, name)
	}
	return b.storedSize(&nats.Msg{Subject: oldest.Subject, Header: oldest.Header, Data: oldest.Data}), nil
}

// What a NATS server counts for a message, apart from its subject, headers and data.
const (
	memoryRecordSize = 16
	fileRecordSize   = 30
	fileHeaderSize   = 4 // if there are headers
)

func (b *Remote) storedSize(msg *nats.Msg) int64 {
	size := int64(msg.Size())
	switch {
	case b.StreamConfig().Storage == jetstream.MemoryStorage:
		return size + memoryRecordSize
	case len(msg.Header) > 0:
		return size + fileRecordSize + fileHeaderSize
	}
	return size + fileRecordSize
}
