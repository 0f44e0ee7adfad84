package backend

import (
	"context"
	"errors"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/store"
)

// In a plain bucket with a history, nats-server expires only the revision that has the TTL. The
// value before it then becomes the newest again: it is revived. A rollup would prevent that, but it
// destroys the history, and with it "kv undo". So a write whose TTL an older value would outlive is
// rejected. If the write restores an earlier deadline, as in a rollback, a delete marker precedes it
// instead, which then returns in place of the value.

// OlderValues has, for each key with a value that no permanent marker follows, the time at which the
// last such value expires.
type OlderValues map[string]time.Time

// never stands for the deadline of a permanent value.
var never = time.Date(9999, time.January, 1, 0, 0, 0, 0, time.UTC)

// ListOlderValues returns the values that writes to a bucket could revive, or nil unless [Place.CanRevive].
func ListOlderValues(ctx context.Context, b Bucket) (OlderValues, error) {
	if !b.Place().CanRevive {
		return nil, nil
	}
	older, cfg := OlderValues{}, b.Config()
	for e, err := range b.Watch(ctx, Watch{Pattern: ">", From: 1, MetaOnly: true}) {
		if err != nil {
			return nil, err
		}
		older.add(e, cfg)
	}
	return older, nil
}

// add records the next revision of a key.
func (o OlderValues) add(e kv.Entry, cfg kv.Config) {
	switch {
	case e.Operation == kv.Put && e.Expires.IsZero():
		o[e.Key] = never
	case e.Operation == kv.Put && e.Expires.After(o[e.Key]):
		o[e.Key] = e.Expires
	case e.Operation != kv.Put && onserver.OwnDeadline(e, cfg).IsZero():
		delete(o, e.Key)
	}
}

// Check returns an error if a value would return when a write to b expires.
func (o OlderValues) Check(b Bucket, w Write) error {
	last, hasValue := o[w.Key]
	if !hasValue || !w.mayRevive() {
		return nil
	}
	ends := w.Deadline // see Remote.avoidRevival
	if ends.IsZero() {
		ends = b.Now().Add(b.Limits().EffectiveTTL(w.TTL))
	}
	if !last.After(ends) {
		return nil
	}
	const reason = "an older value would return when this one expires, because a server expires only one revision of a plain bucket; " +
		"delete the key first"
	return &kv.KeyError{Op: string(w.Method), Bucket: b.Name(), Key: w.Key, Reason: reason, Err: errors.ErrUnsupported}
}

// mayRevive reports whether a write expires, and can directly follow a value.
func (w *Write) mayRevive() bool {
	isFirst := w.Method == Create || w.Method == Update && w.Revision == 0
	return w.HasTTL && w.TTL > 0 && !isFirst && w.operation() != store.Purge
}

// avoidRevival returns the write to send in place of w, after it has deleted the key if necessary.
func (b *Remote) avoidRevival(ctx context.Context, w Write) (Write, error) {
	if !w.mayRevive() || !b.Place().CanRevive {
		return w, nil
	}
	if !w.Deadline.IsZero() { // or a value with the same deadline would return for a moment
		w.TTL = onserver.ServerTTL(w.TTL)
	}
	older := w.Older
	if older == nil {
		history, err := b.History(ctx, w.Key)
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return w, err
		}
		older = OlderValues{}
		for _, e := range history {
			older.add(e, b.config)
		}
	}
	rejection := older.Check(b, w)
	if rejection == nil || w.Deadline.IsZero() {
		return w, rejection
	}
	if err := CheckHeaders(b, w); err != nil {
		return w, err
	}
	marker, err := b.Write(ctx, Write{Method: Delete, Key: w.Key, Revision: w.Revision, Headers: w.markerHeaders})
	w.Revision = marker
	return w, err
}

// WouldExpirePermanentValue reports whether a key has a permanent value, which a write with a TTL
// would remove with its history when it expires. On a server it reads the key only if the bucket
// has a history, and the write would be neither rejected nor explained by [Adjustments.History].
func WouldExpirePermanentValue(ctx context.Context, b Bucket, key string) bool {
	if place := b.Place(); place.OnServer && (place.Depth == 1 || place.OnNATS || !place.IsPlain) {
		return false
	}
	e, err := b.GetOrMarker(ctx, key) // the write reports its own errors
	return err == nil && e.Operation == kv.Put && e.Expires.IsZero()
}

// KnownDeadline returns the own deadline of a key's value. It returns the zero time if there is none,
// or if reading it would cost a request.
func KnownDeadline(ctx context.Context, b Bucket, key string) time.Time {
	if b.Place().OnServer {
		return time.Time{}
	}
	e, err := b.GetOrMarker(ctx, key) // the write reports its own errors
	if err != nil || e.Operation != kv.Put {
		return time.Time{}
	}
	return b.OwnDeadline(e)
}
