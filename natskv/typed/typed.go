// Package typed gives the values of a NATS Key-Value bucket a Go type. The bucket has them as JSON, or
// in the format of another codec.
//
//	js, err := jetstream.New(nc) // or natskv.New(db), without a server
//	bucket, err := js.KeyValue(ctx, "users")
//	users := typed.New[User](bucket)
//	revision, err := users.Put(ctx, "ann", User{Name: "Ann"})
//	e, err := users.Get(ctx, "ann") // e.Value is a User
//
// Package github.com/revkv/kv/typed does the same for buckets of package kv, and defines [typed.Codec].
package typed

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// An Entry is an entry with a typed value. The Value of a marker is zero. KeyValueEntry.Value has the
// bytes.
type Entry[T any] struct {
	jetstream.KeyValueEntry
	Value T
}

// An Event is what a Watcher delivers. With CaughtUp it has no entry, where the NATS client sends nil.
type Event[T any] struct {
	Entry[T]
	CaughtUp bool
}

// A Bucket is a jetstream.KeyValue whose values have type T. Calls without values, such as Delete, are
// those of the KeyValue, and so is PutString.
//
// If a value cannot be decoded, calls that read it return a [*typed.ValueError], and the entry has
// everything except its typed value. Listings and watches continue behind it.
type Bucket[T any] struct {
	jetstream.KeyValue
	codec typed.Codec[T]
}

// New returns b with values as JSON.
func New[T any](b jetstream.KeyValue) *Bucket[T] { return With(b, typed.JSON[T]()) }

// With returns b with the values of a codec.
func With[T any](b jetstream.KeyValue, codec typed.Codec[T]) *Bucket[T] {
	return &Bucket[T]{b, codec}
}

// Get returns the newest value of a key.
func (b *Bucket[T]) Get(ctx context.Context, key string) (Entry[T], error) {
	return b.decode(b.KeyValue.Get(ctx, key))
}

// GetRevision returns the value of a key at a revision.
func (b *Bucket[T]) GetRevision(ctx context.Context, key string, revision uint64) (Entry[T], error) {
	return b.decode(b.KeyValue.GetRevision(ctx, key, revision))
}

// Put writes a value and returns its revision.
func (b *Bucket[T]) Put(ctx context.Context, key string, value T) (uint64, error) {
	return b.write(key, value, func(data []byte) (uint64, error) { return b.KeyValue.Put(ctx, key, data) })
}

// Create writes a value if the key has none.
func (b *Bucket[T]) Create(ctx context.Context, key string, value T, opts ...jetstream.KVCreateOpt) (uint64, error) {
	return b.write(key, value, func(data []byte) (uint64, error) { return b.KeyValue.Create(ctx, key, data, opts...) })
}

// Update writes a value if revision is the newest one of the key.
func (b *Bucket[T]) Update(ctx context.Context, key string, value T, revision uint64) (uint64, error) {
	return b.write(key, value, func(data []byte) (uint64, error) { return b.KeyValue.Update(ctx, key, data, revision) })
}

// Edit replaces the value of key by what edit returns for the old one, and returns the new revision. If
// there was another write in between, it calls edit again with the newer value. If the key has no value,
// that of old is zero, and old has no KeyValueEntry. An error of edit ends Edit, and nothing is written.
func (b *Bucket[T]) Edit(ctx context.Context, key string, edit func(old Entry[T]) (T, error)) (uint64, error) {
	for {
		old, err := b.Get(ctx, key)
		missing := errors.Is(err, jetstream.ErrKeyNotFound)
		if err != nil && !missing {
			return 0, err
		}
		value, err := edit(old)
		if err != nil {
			return 0, err
		}
		var revision uint64
		if missing {
			revision, err = b.Create(ctx, key, value)
		} else {
			revision, err = b.Update(ctx, key, value, old.Revision())
		}
		if !errors.Is(err, jetstream.ErrKeyExists) { // which a stale revision matches too
			return revision, err
		}
	}
}

// History returns the kept revisions of a key, oldest first. If a value cannot be decoded, the result
// is complete all the same, and the error is that of the oldest such value. With jetstream.MetaOnly the
// values are zero.
func (b *Bucket[T]) History(ctx context.Context, key string, opts ...jetstream.WatchOpt) ([]Entry[T], error) {
	var metaOnly bool
	history, err := b.KeyValue.History(ctx, key, observe(opts, &metaOnly)...)
	if err != nil {
		return nil, err
	}
	entries := make([]Entry[T], len(history))
	for i, e := range history {
		var invalid error
		if entries[i], invalid = b.decodeWatched(e, metaOnly); err == nil {
			err = invalid
		}
	}
	return entries, err
}

// Entries yields the newest value of each key that matches pattern, in the order of their revisions.
func (b *Bucket[T]) Entries(ctx context.Context, pattern string) iter.Seq2[Entry[T], error] {
	return func(yield func(Entry[T], error) bool) {
		w, err := b.Watch(ctx, pattern, jetstream.IgnoreDeletes())
		if err != nil {
			yield(Entry[T]{}, err)
			return
		}
		defer func() { _ = w.Stop() }() // it has no error that concerns the entries
		for e, err := range w.Events(ctx) {
			if e.CaughtUp || !yield(e.Entry, err) {
				return
			}
		}
	}
}

// Watch returns a watcher of the keys that match pattern. With jetstream.MetaOnly the values are zero.
func (b *Bucket[T]) Watch(ctx context.Context, pattern string, opts ...jetstream.WatchOpt) (*Watcher[T], error) {
	return b.WatchFiltered(ctx, []string{pattern}, opts...)
}

// WatchAll is Watch for all keys.
func (b *Bucket[T]) WatchAll(ctx context.Context, opts ...jetstream.WatchOpt) (*Watcher[T], error) {
	return b.Watch(ctx, ">", opts...)
}

// WatchFiltered is Watch with several patterns.
func (b *Bucket[T]) WatchFiltered(ctx context.Context, patterns []string, opts ...jetstream.WatchOpt) (*Watcher[T], error) {
	var metaOnly bool
	w, err := b.KeyValue.WatchFiltered(ctx, slices.Clone(patterns), observe(opts, &metaOnly)...) // which changes them
	if err != nil {
		return nil, err
	}
	return &Watcher[T]{w, b, metaOnly}, nil
}

// A Watcher follows a bucket. Use either its methods or the channel of the KeyWatcher.
type Watcher[T any] struct {
	jetstream.KeyWatcher
	b        *Bucket[T]
	metaOnly bool
}

// Next returns the next event. After a [*typed.ValueError] the watch continues. When the watch has ended,
// the error matches kv.ErrWatcherStopped.
func (w *Watcher[T]) Next(ctx context.Context) (Event[T], error) {
	select {
	case e, ok := <-w.Updates():
		if !ok {
			return Event[T]{}, kv.ErrWatcherStopped
		}
		if e == nil {
			return Event[T]{CaughtUp: true}, nil
		}
		decoded, err := w.b.decodeWatched(e, w.metaOnly)
		return Event[T]{Entry: decoded}, err
	case <-ctx.Done():
		return Event[T]{}, ctx.Err()
	}
}

// Events yields the results of Next. Only a [*typed.ValueError] is followed by further events.
func (w *Watcher[T]) Events(ctx context.Context) iter.Seq2[Event[T], error] {
	return func(yield func(Event[T], error) bool) {
		for {
			e, err := w.Next(ctx)
			if !yield(e, err) || err != nil && !errors.Is(err, typed.ErrInvalidValue) {
				return
			}
		}
	}
}

// write calls f with the bytes of a value.
func (b *Bucket[T]) write(key string, value T, f func([]byte) (uint64, error)) (uint64, error) {
	data, err := b.codec.Encode(value)
	if err != nil {
		return 0, &typed.ValueError{Bucket: b.Bucket(), Key: key, Err: err}
	}
	return f(data)
}

// decodeWatched returns the typed form of an entry, which has no bytes if metaOnly is set.
func (b *Bucket[T]) decodeWatched(e jetstream.KeyValueEntry, metaOnly bool) (Entry[T], error) {
	if metaOnly {
		return Entry[T]{KeyValueEntry: e}, nil
	}
	return b.decode(e, nil)
}

// decode returns the typed form of an entry that a call has returned with an error or without.
func (b *Bucket[T]) decode(e jetstream.KeyValueEntry, err error) (Entry[T], error) {
	decoded := Entry[T]{KeyValueEntry: e}
	if err != nil || e.Operation() != jetstream.KeyValuePut {
		return decoded, err
	}
	value, err := b.codec.Decode(e.Value())
	if err != nil {
		return decoded, &typed.ValueError{Bucket: e.Bucket(), Key: e.Key(), Revision: e.Revision(), Err: err}
	}
	decoded.Value = value
	return decoded, nil
}
