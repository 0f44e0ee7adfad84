package natskv

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// maxPayload is the most bytes of headers and value that a client sends to a server in its default
// configuration.
const maxPayload = 1 << 20

// A write is a Put, Create, Update, Delete or Purge as a client sends it to a server. Conditions
// and TTLs are headers there, and limits count headers. These rules are here, because the engine
// does not have them.
type write struct {
	operation   kv.Operation
	key         string
	value       []byte
	create      bool // the key must have no value
	conditional bool // revision must be the newest of the key, 0 if it has none
	revision    uint64
	ttl         time.Duration
	header      int                 // the size of all headers, also those that mean nothing to a bucket
	headers     map[string][]string // of the entry; nil if it has none
	anyKey      bool                // the key can be one that only a server accepts
}

// size returns the length of headers and value.
func (w *write) size() int { return w.header + len(w.value) }

// headerSize returns the size of the headers that the client sends.
func (w *write) headerSize() int {
	header := 0
	add := func(name string, value int) { header += len(name) + len(": ") + value + len("\r\n") }
	switch w.operation {
	case kv.Delete:
		add("KV-Operation", len("DEL"))
	case kv.Purge:
		add("KV-Operation", len("PURGE"))
		add("Nats-Rollup", len("sub"))
	}
	if w.create || w.conditional {
		var digits [20]byte
		add("Nats-Expected-Last-Subject-Sequence", len(strconv.AppendUint(digits[:0], w.revision, 10)))
	}
	if w.ttl > 0 {
		add("Nats-TTL", len(w.ttl.String()))
	}
	if header > 0 {
		header += len("NATS/1.0\r\n\r\n")
	}
	return header
}

// write makes a write. If the bucket is deleted it tries again for a while, as the client does.
func (b *bucket) write(ctx context.Context, w *write) (revision uint64, err error) {
	const (
		tries = 3
		pause = 250 * time.Millisecond
	)
	if w.header = w.headerSize(); w.size() > maxPayload {
		return 0, writeError(cmp.Or(kv.CheckKey(w.key), ctx.Err(), nats.ErrMaxPayload))
	}
	for try := 1; ; try++ {
		err = b.use(ctx, func(b *kv.Bucket) (err error) {
			revision, err = w.send(ctx, b)
			return err
		})
		switch {
		case err == nil:
			return revision, nil
		case !errors.Is(err, kv.ErrBucketDeleted):
			return 0, writeError(err)
		case try == tries:
			return 0, jetstream.ErrNoStreamResponse
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
	}
}

// send makes the write. The configuration may change between check and the write, which then
// follows the old one.
func (w *write) send(ctx context.Context, b *kv.Bucket) (uint64, error) {
	if w.operation == kv.Put && !w.create && !w.conditional {
		return b.Put(ctx, w.key, w.value) // it has no headers
	}
	cfg := b.Config()
	if err := w.check(ctx, b, &cfg); err != nil {
		return 0, err
	}
	return b.Write(ctx, w.op(&cfg))
}

// op returns the write for the engine.
func (w *write) op(cfg *kv.Config) kv.Op {
	ttl := w.ttlOption(cfg)
	var headers, anyKey messageOption
	if w.headers != nil {
		headers = kv.Headers(w.headers)
	}
	if w.anyKey {
		anyKey = kv.AnyKey()
	}
	switch {
	case w.create:
		return kv.CreateOp(w.key, w.value, ttl, headers, anyKey)
	case w.operation == kv.Put && w.conditional:
		return kv.UpdateOp(w.key, w.value, w.revision, ttl, headers, anyKey)
	case w.operation == kv.Put:
		return kv.PutOp(w.key, w.value, ttl, headers, anyKey)
	}
	var last kv.DeleteOption
	if w.conditional {
		last = kv.LastRevision(w.revision)
	}
	if w.operation == kv.Delete {
		return kv.DeleteOp(w.key, last, ttl, headers, anyKey)
	}
	return kv.PurgeOp(w.key, last, ttl, headers, anyKey)
}

// A messageOption is what kv.KeyTTL, kv.Headers and kv.AnyKey return, or nil.
type messageOption interface {
	kv.PutOption
	kv.DeleteOption
}

// userMarker is subtracted from the TTL of a purge, which is in whole seconds. It tells the purge
// from a limit marker: for the engine both are purges, but a server adds a reason to a limit
// marker.
const userMarker = time.Nanosecond

// ttlOption returns the TTL that a server applies, or nil. With a history it is at least the
// LimitMarkerTTL.
func (w *write) ttlOption(cfg *kv.Config) messageOption {
	if w.ttl == 0 {
		return nil
	}
	ttl := w.ttl
	if cfg.History > 1 {
		ttl = max(ttl, cfg.LimitMarkerTTL)
	}
	ttl = ttl.Truncate(time.Second)
	if w.operation == kv.Purge {
		ttl -= userMarker
	}
	return kv.KeyTTL(ttl)
}

// check returns the error of a server that rejects w because of its headers. The engine does the
// remaining checks. The order is that of a server: size, TTL not supported, condition, TTL too
// short.
func (w *write) check(ctx context.Context, b *kv.Bucket, cfg *kv.Config) error {
	const maxDigits = 20 // of a revision
	limit := maxPayload
	if cfg.MaxValueSize > 0 {
		limit = min(limit, int(cfg.MaxValueSize))
	}
	if w.size()+maxDigits <= limit && (w.ttl == 0 || w.ttl >= time.Second && hasTTLs(cfg)) {
		return nil
	}
	if err := kv.CheckKey(w.key); err != nil && !w.anyKey {
		return err
	}
	newest, err := newestOf(ctx, b, w.key)
	if err != nil {
		return err
	}
	if w.create && newest.Operation != kv.Put {
		w.revision = newest.Revision // the client tries again with the revision of the marker
		w.header = w.headerSize()
	}
	switch {
	case w.size() > limit && limit < maxPayload:
		return kv.ErrValueTooLarge
	case w.ttl >= time.Second && !hasTTLs(cfg):
		return errTTLDisabled
	case w.size() > limit:
		return nats.ErrMaxPayload
	case w.create && newest.Operation == kv.Put:
		return &kv.RevisionError{Newest: newest.Revision, Err: kv.ErrKeyExists}
	case w.conditional && newest.Revision != w.revision:
		return &kv.RevisionError{Newest: newest.Revision, Err: kv.ErrRevisionMismatch}
	case w.ttl > 0 && w.ttl < time.Second:
		return errTTLInvalid
	}
	return nil
}

// newestOf returns the newest entry of a key without its value, marker or not. If the key has none,
// it returns a zero entry.
func newestOf(ctx context.Context, b *kv.Bucket, key string) (kv.Entry, error) {
	newest, err := b.Newest(ctx, key)
	if errors.Is(err, kv.ErrKeyNotFound) || errors.Is(err, kv.ErrInvalidKey) { // other clients can have written any key
		return kv.Entry{}, nil
	}
	return newest, err
}
