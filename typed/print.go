package typed

import (
	"fmt"
	"log/slog"
)

// nilHandle describes a nil handle. Package fmt prints that by itself, but not for a struct that
// embeds the handle. The methods that Bucket, Tx and Watcher would inherit panic in that case.
const nilHandle = "<nil>"

// String names the bucket, as in typed.Map("users").
func (m *Map[T]) String() string {
	if m == nil {
		return nilHandle
	}
	return fmt.Sprintf("typed.Map(%q)", m.bucket)
}

// GoString is [Map.String], for the verb %#v.
func (m *Map[T]) GoString() string { return m.String() }

// LogValue is [Map.String], for package slog.
func (m *Map[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(m)) }

// String is [kv.Bucket.String].
func (b *Bucket[T]) String() string {
	if b == nil {
		return nilHandle
	}
	return b.Bucket.String()
}

// GoString is [Bucket.String], for the verb %#v.
func (b *Bucket[T]) GoString() string { return b.String() }

// LogValue is [Bucket.String], for package slog.
func (b *Bucket[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(b)) }

// String is [kv.Tx.String].
func (tx *Tx[T]) String() string {
	if tx == nil {
		return nilHandle
	}
	return tx.Tx.String()
}

// GoString is [Tx.String], for the verb %#v.
func (tx *Tx[T]) GoString() string { return tx.String() }

// LogValue is [Tx.String], for package slog.
func (tx *Tx[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(tx)) }

// String is [kv.Watcher.String].
func (w *Watcher[T]) String() string {
	if w == nil {
		return nilHandle
	}
	return w.Watcher.String()
}

// GoString is [Watcher.String], for the verb %#v.
func (w *Watcher[T]) GoString() string { return w.String() }

// LogValue is [Watcher.String], for package slog.
func (w *Watcher[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(w)) }
