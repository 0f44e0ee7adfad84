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
	added, err := SizeOf(b, w)
	if err != nil {
		return Footprint{}, err
	}
	if remote := onNATS(b); remote != nil {
		trimmed, err := remote.trimmedSize(ctx, w.Key)
		return Footprint{Growth: added - trimmed, NeedsSpace: added > trimmed, Spare: trimmed}, err
	}
	history, err := b.History(ctx, w.Key)
	if err != nil && !errors.Is(err, kv.ErrKeyNotFound) && !errors.Is(err, kv.ErrInvalidKey) {
		return Footprint{}, err
	}
	growth := added
	if len(history) >= max(int(b.Config().History), 1) {
		growth -= revisionSize(w.Key, history[0].Value, history[0].Headers)
	}
	return Footprint{Growth: growth, NeedsSpace: growth > 0 && w.operation() == store.Put}, nil
}

// MarkersNeedSpace reports whether a full bucket can reject a Delete.
func MarkersNeedSpace(b Bucket) bool { return onNATS(b) != nil }

// onNATS returns nil unless a bucket is on a NATS server. The engine holds all others.
func onNATS(b Bucket) *Remote {
	if remote, ok := b.(*Remote); ok && !remote.isServed() {
		return remote
	}
	return nil
}

// SizeOf returns what the revision of a write counts towards Config.MaxBytes.
func SizeOf(b Bucket, w Write) (int64, error) {
	remote := onNATS(b)
	if remote == nil {
		return revisionSize(w.Key, w.Value, w.Headers), nil
	}
	msg, err := remote.messageOf(w)
	if err != nil {
		return 0, err
	}
	msg.Subject = remote.subject(w.Key) // without the prefix of a domain
	if w.isConditional() {
		guardKey(msg, w.Revision)
	}
	return remote.storedSize(msg), nil
}

// UnexpiredBytes returns the size that a writer would find in a directory. The Status of a reader
// includes revisions that have expired since the last write.
func UnexpiredBytes(ctx context.Context, b Bucket) (size int64, _ error) {
	for e, err := range b.Watch(ctx, Watch{Pattern: ">", From: 1}) {
		if err != nil {
			return 0, err
		}
		size += revisionSize(e.Key, e.Value, e.Headers)
	}
	return size, nil
}

// revisionSize returns what a revision counts in the engine.
func revisionSize(key string, value []byte, headers map[string][]string) int64 {
	var r store.Record
	r.SetHeaders(headers)
	return int64(len(key) + len(value) + len(r.Value))
}

// directGetHeaders are those that a server adds to a stored message in its response.
var directGetHeaders = []string{
	jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer,
	jetstream.LastSequenceHeader, "Nats-Num-Pending",
}

// trimmedSize returns the size of the message that the next write of a key trims, or 0.
func (b *Remote) trimmedSize(ctx context.Context, key string) (int64, error) {
	var oldest *jetstream.RawStreamMsg
	err := b.onServer().UnlessDenied(ctx, func(ctx context.Context) (err error) {
		oldest, err = b.nextToTrim(ctx, key)
		return err
	})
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

func (b *Remote) nextToTrim(ctx context.Context, key string) (*jetstream.RawStreamMsg, error) {
	if !b.keepsHistory() {
		return b.stream.GetLastMsgForSubject(ctx, b.subject(key))
	}
	count, err := b.onServer().Count(ctx, key)
	if err != nil {
		return nil, err
	}
	if int64(count) != b.StreamConfig().MaxMsgsPerSubject {
		return nil, jetstream.ErrMsgNotFound
	}
	return b.stream.GetMsg(ctx, 1, jetstream.WithGetMsgSubject(b.subject(key)))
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
