package lease

import (
	"fmt"
	"log/slog"
)

// String names the key, as in lease.Lease("leader").
func (l *Lease) String() string {
	if l == nil {
		return "<nil>"
	}
	return fmt.Sprintf("lease.Lease(%q)", l.client.key)
}

// GoString is [Lease.String], for the verb %#v.
func (l *Lease) GoString() string { return l.String() }

// LogValue is [Lease.String], for package slog.
func (l *Lease) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(l)) }

// String returns "lease.Fence".
func (f *Fence) String() string { return "lease.Fence" }

// GoString is [Fence.String], for the verb %#v.
func (f *Fence) GoString() string { return f.String() }

// LogValue is [Fence.String], for package slog.
func (f *Fence) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(f)) }
