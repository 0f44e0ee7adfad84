package typed

import (
	"fmt"
	"log/slog"
)

// String names the bucket, as in typed.Bucket("users").
func (b *Bucket[T]) String() string {
	if b == nil {
		return "<nil>"
	}
	return fmt.Sprintf("typed.Bucket(%q)", b.Bucket())
}

// GoString is [Bucket.String], for the verb %#v.
func (b *Bucket[T]) GoString() string { return b.String() }

// LogValue is [Bucket.String], for package slog.
func (b *Bucket[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(b)) }

// String names the bucket, as in typed.Watcher("users").
func (w *Watcher[T]) String() string {
	if w == nil {
		return "<nil>"
	}
	return fmt.Sprintf("typed.Watcher(%q)", w.b.Bucket())
}

// GoString is [Watcher.String], for the verb %#v.
func (w *Watcher[T]) GoString() string { return w.String() }

// LogValue is [Watcher.String], for package slog.
func (w *Watcher[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(w)) }
