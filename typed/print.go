package typed

import (
	"fmt"
	"log/slog"
)

// Bucket, Tx and Watcher inherit String and GoString, and must not declare them. In a struct that
// embeds one beside another fmt.Stringer, the two methods would then be ambiguous.

// String names the bucket, as in typed.Map("users").
func (m *Map[T]) String() string {
	if m == nil {
		return "<nil>"
	}
	return fmt.Sprintf("typed.Map(%q)", m.name)
}

// GoString is [Map.String], for the verb %#v.
func (m *Map[T]) GoString() string { return m.String() }

// LogValue is [Map.String], for package slog.
func (m *Map[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(m)) }

// String names the bucket, as in typed.Index("users").
func (x *Index[T, G, O]) String() string {
	if x == nil || x.m == nil {
		return "<nil>"
	}
	return fmt.Sprintf("typed.Index(%q)", x.m.name)
}

// GoString is [Index.String], for the verb %#v.
func (x *Index[T, G, O]) GoString() string { return x.String() }

// LogValue is [Index.String], for package slog.
func (x *Index[T, G, O]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(x)) }

// LogValue describes the handle for package slog. Unlike the promoted method, it accepts nil.
func (b *Bucket[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(b)) }

// LogValue describes the handle for package slog. Unlike the promoted method, it accepts nil.
func (tx *Tx[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(tx)) }

// LogValue describes the handle for package slog. Unlike the promoted method, it accepts nil.
func (w *Watcher[T]) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(w)) }
