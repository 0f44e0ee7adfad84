package backend

import (
	"context"
	"errors"
	"iter"
	"math"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/internal/onserver"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// This file computes what revisions count towards Config.MaxBytes.

// IsOnNATS reports whether a NATS server enforces the size limit of a bucket. The engine does so for
// all others.
func IsOnNATS(b Bucket) bool { return onNATS(b) != nil }

// IsReplicated reports whether several members of a cluster store a bucket.
func IsReplicated(b Bucket) bool {
	remote, ok := b.(*Remote)
	return ok && remote.StreamConfig().Replicas > 1 && !remote.isServed()
}

// IsMirror reports whether the writes to a bucket go to another one, which has its own limit.
func IsMirror(b Bucket) bool {
	remote, ok := b.(*Remote)
	return ok && remote.StreamConfig().Mirror != nil
}

func onNATS(b Bucket) *Remote {
	if remote, ok := b.(*Remote); ok && !remote.isServed() {
		return remote
	}
	return nil
}

// DepthOf returns how many revisions of a key a bucket keeps. A stream can keep more than
// Config.History can express.
func DepthOf(b Bucket) int64 {
	remote, ok := b.(*Remote)
	switch {
	case !ok:
		return int64(max(b.Config().History, 1))
	case remote.StreamConfig().MaxMsgsPerSubject <= 0:
		return math.MaxInt64
	}
	return remote.StreamConfig().MaxMsgsPerSubject
}

// Usage returns the status of a bucket, with the size to which its limit applies. The status of a
// bucket that the engine serves has the size on a NATS server instead.
func Usage(ctx context.Context, b Bucket) (kv.Status, error) {
	status, err := b.Status(ctx)
	if remote, ok := b.(*Remote); ok {
		status = remote.usageOf(status)
	}
	return status, err
}

// CachedUsage is like [Usage], but sends no request: on a server it is from when the bucket was opened.
func CachedUsage(ctx context.Context, b Bucket) (kv.Status, error) {
	if remote, ok := b.(*Remote); ok {
		return remote.usageOf(statusOf(remote.opened)), nil
	}
	return b.Status(ctx)
}

func (b *Remote) usageOf(status kv.Status) kv.Status {
	if b.isServed() {
		status.Bytes -= int64(status.Values) * b.storedSize(&nats.Msg{Subject: b.subject("")})
	}
	return status
}

// UnloadedRevisions returns an upper bound for the revisions that Usage would load from a directory.
func UnloadedRevisions(b Bucket) uint64 {
	if local, ok := b.(Local); ok {
		return seam.EngineOf(local.Bucket).UnloadedVersions()
	}
	return 0
}

// SizeOf returns the size of the revision that a write adds.
func SizeOf(b Bucket, w Write) (int64, error) {
	remote := onNATS(b)
	if remote == nil {
		return revisionSize(w.Key, len(w.Value), w.Headers), nil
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

// BareSize returns the size of a revision without headers.
func BareSize(b Bucket, key string, valueSize int) int64 {
	if remote := onNATS(b); remote != nil {
		return remote.storedSize(&nats.Msg{Subject: remote.subject(key)}) + int64(valueSize)
	}
	return revisionSize(key, valueSize, nil)
}

// A Stored is the newest revision of a key. Its entry is zero if there is none.
type Stored struct {
	kv.Entry
	Bytes int64 // what it counts with its headers, or 0 if that is unknown
}

// GetStored is [Bucket.GetOrMarker], and also sets the size if the bucket is replicated. It does so
// even for an expired revision, which is not found.
func GetStored(ctx context.Context, b Bucket, key string) (Stored, error) {
	if !IsReplicated(b) {
		e, err := b.GetOrMarker(ctx, key)
		return Stored{Entry: e}, err
	}
	remote := b.(*Remote)
	msg, err := remote.rawMessage(ctx, "get", key, 0)
	if err != nil {
		return Stored{}, err
	}
	return remote.storedOf(msg)
}

func (b *Remote) storedOf(msg *jetstream.RawStreamMsg) (Stored, error) {
	for _, added := range []string{jetstream.StreamHeader, jetstream.SubjectHeader, jetstream.SequenceHeader, jetstream.TimeStampHeaer} {
		msg.Header.Del(added) // by a direct read
	}
	size := b.storedSize(&nats.Msg{Subject: msg.Subject, Header: msg.Header, Data: msg.Data})
	e := b.entry(msg)
	if b.isHidden(e) {
		return Stored{Bytes: size}, b.keyError("get", e.Key, 0, jetstream.ErrKeyNotFound)
	}
	return Stored{e, size}, nil
}

// A Footprint is the size of a revision of a key.
type Footprint struct {
	Key     string
	Size    int64
	IsValue bool // it is no marker, and has not expired
	HasTTL  bool
}

// Footprints implements [Bucket]. It reads a view of the engine, because a watcher computes
// Entry.Delta, in quadratic time for a history (BenchmarkDryRun).
func (b Local) Footprints(ctx context.Context, _ string) iter.Seq2[Footprint, error] {
	return func(yield func(Footprint, error) bool) {
		engine := seam.EngineOf(b.Bucket)
		view, err := engine.View(ctx)
		if err != nil {
			yield(Footprint{}, err)
			return
		}
		defer view.Close()
		for v := range view.Versions() {
			if !yield(Footprint{Key: v.Key, Size: v.Bytes(), IsValue: v.Op == store.Put, HasTTL: v.Deadline > 0 && v.Deadline != mvcc.Exempt}, nil) {
				return
			}
		}
		err = engine.Err()
		if err == nil && view.IsReplaced() {
			err = errors.New("the bucket was reloaded during the listing")
		}
		if err != nil {
			yield(Footprint{}, err)
		}
	}
}

// Footprints implements [Bucket].
func (b *Remote) Footprints(ctx context.Context, prefix string) iter.Seq2[Footprint, error] {
	pattern := prefix[:strings.LastIndexByte(prefix, '.')+1] + ">"
	return func(yield func(Footprint, error) bool) {
		for m, err := range b.onServer().List(ctx, onserver.Query{Pattern: pattern, From: 1, MetaOnly: true}) {
			if err != nil {
				yield(Footprint{}, b.streamError("watch", err))
				return
			}
			if !yield(b.footprintOf(m), nil) {
				return
			}
		}
	}
}

// footprintOf measures a message whose value the server has replaced by a header with its size.
func (b *Remote) footprintOf(m *onserver.Message) Footprint {
	header := nats.Header(m.Header)
	valueSize, _ := strconv.Atoi(header.Get(nats.MsgSize))
	header.Del(nats.MsgSize)
	size := b.storedSize(&nats.Msg{Subject: m.Subject, Header: header}) + int64(valueSize)
	e := b.listedEntry(m) // removes the headers of the protocol
	if b.isServed() {
		size = revisionSize(e.Key, valueSize, e.Headers)
	}
	return Footprint{Key: e.Key, Size: size, IsValue: e.Operation == kv.Put && !b.isHidden(e), HasTTL: !e.Expires.IsZero()}
}

// revisionSize returns what a revision counts in the engine.
func revisionSize(key string, valueSize int, headers map[string][]string) int64 {
	var r store.Record
	r.SetHeaders(headers)
	return int64(len(key) + valueSize + len(r.Value))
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
