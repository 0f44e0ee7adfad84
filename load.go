package kv

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
)

// A batch of Load has at most this many keys and, except for its last value, this many bytes.
const (
	loadKeys  = 1024
	loadBytes = 1 << 20
)

// A LoadOption is an option of [Bucket.Load]: [KeepExisting] or [OnlyChanges].
type LoadOption func(*loadOptions)

type loadOptions struct{ keep, changes bool }

// KeepExisting makes Load leave keys alone that have a value. If a new key comes twice, its first value
// counts.
func KeepExisting() LoadOption { return func(o *loadOptions) { o.keep = true } }

// OnlyChanges makes Load leave keys alone that have the same value already. So loading the same pairs again does not displace
// the history. A key that expires is written, which renews its TTL.
func OnlyChanges() LoadOption { return func(o *loadOptions) { o.changes = true } }

// Load writes many keys with their values, in batches, and returns how many values it wrote. It is
// the fastest way to fill a bucket: a batch waits for the disk once.
//
//	n, err := b.Load(ctx, maps.All(settings)) // a map[string][]byte
//
// If a key comes twice, the last value counts. An earlier one in the same batch is not written.
// The iterator may use the memory of a value again. Load holds one batch at a time, of 1024 keys or about
// 1 MiB.
//
// Each batch is written completely or not at all: see [Bucket.Apply]. After an error, the earlier batches remain.
// The error is the one that [Bucket.Put] returns for the key.
func (b *Bucket) Load(ctx context.Context, pairs iter.Seq2[string, []byte], opts ...LoadOption) (int, error) {
	if pairs == nil {
		return 0, &OptionError{Op: "load", Option: "pairs", Reason: "is nil"}
	}
	l := loader{b: b, at: map[string]int{}}
	for _, opt := range opts {
		if opt != nil {
			opt(&l.loadOptions)
		}
	}
	for key, value := range pairs {
		if l.add(key, value); len(l.ops) == loadKeys || len(l.values) >= loadBytes {
			if err := l.write(ctx); err != nil {
				return l.written, err
			}
		}
	}
	err := l.write(ctx)
	return l.written, err
}

// A loader is one call of Load.
type loader struct {
	loadOptions
	b       *Bucket
	written int

	ops    []Op
	at     map[string]int // the index of each key in ops
	values []byte         // copies of the values
}

func (l *loader) add(key string, value []byte) {
	start := len(l.values)
	l.values = append(l.values, value...)
	value = l.values[start:len(l.values):len(l.values)]
	i, again := l.at[key]
	op := PutOp(key, value)
	switch {
	case again && l.keep:
		return
	case again:
		l.ops[i] = op
		return
	case l.keep:
		op = CreateOp(key, value)
	}
	l.at[key] = len(l.ops)
	l.ops = append(l.ops, op)
}

// write writes the batch and begins the next one.
func (l *loader) write(ctx context.Context) error {
	if l.keep || l.changes {
		l.ops = slices.DeleteFunc(l.ops, func(op Op) bool {
			e, err := l.b.newest(op.key, l.keep)
			return err == nil && e.Operation == Put && (l.keep || e.Expires.IsZero() && bytes.Equal(e.Value, op.value))
		})
	}
	for {
		_, err := l.b.Apply(ctx, l.ops...)
		rejected, ok := errors.AsType[*BatchError](err)
		switch {
		case ok && l.keep && errors.Is(err, ErrKeyExists): // it was created in the meantime
			l.ops = slices.Delete(l.ops, rejected.Index, rejected.Index+1)
			continue
		case ok:
			return rejected.Err
		case err != nil:
			return err
		}
		l.written += len(l.ops)
		clear(l.ops)
		l.ops, l.values = l.ops[:0], l.values[:0]
		if cap(l.values) > 4*loadBytes { // do not keep the memory of a long value
			l.values = nil
		}
		clear(l.at)
		return nil
	}
}
