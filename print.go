package kv

import (
	"cmp"
	"fmt"
	"log/slog"
)

// This file describes handles for packages fmt and slog, which would otherwise read their fields
// without a lock. The methods read only fields that never change. There is no Format method: in a
// type that embeds a handle, it would take precedence over that type's own String.

// nilHandle describes a nil handle. Package fmt prints that by itself, but not for a struct that
// embeds the handle.
const nilHandle = "<nil>"

// String says where the buckets are, as in kv.DB("data") or kv.DB(memory).
func (db *DB) String() string {
	if db == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.DB(%s)", cmp.Or(db.where, "memory"))
}

// GoString is [DB.String], for the verb %#v.
func (db *DB) GoString() string { return db.String() }

// LogValue is [DB.String], for package slog.
func (db *DB) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(db)) }

// String names the bucket, as in kv.Bucket("settings").
func (b *Bucket) String() string {
	if b == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.Bucket(%q)", b.name)
}

// GoString is [Bucket.String], for the verb %#v.
func (b *Bucket) GoString() string { return b.String() }

// LogValue is [Bucket.String], for package slog.
func (b *Bucket) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(b)) }

// String names the bucket, as in kv.Tx("settings").
func (tx *Tx) String() string {
	if tx == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.Tx(%q)", tx.b.name)
}

// GoString is [Tx.String], for the verb %#v.
func (tx *Tx) GoString() string { return tx.String() }

// LogValue is [Tx.String], for package slog.
func (tx *Tx) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(tx)) }

// String names the bucket, as in kv.Watcher("settings").
func (w *Watcher) String() string {
	if w == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.Watcher(%q)", w.b.name)
}

// GoString is [Watcher.String], for the verb %#v.
func (w *Watcher) GoString() string { return w.String() }

// LogValue is [Watcher.String], for package slog.
func (w *Watcher) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(w)) }

// String names the bucket, as in kv.Copy("settings").
func (c *Copy) String() string {
	if c == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.Copy(%q)", c.bucket)
}

// GoString is [Copy.String], for the verb %#v.
func (c *Copy) GoString() string { return c.String() }

// LogValue is [Copy.String], for package slog.
func (c *Copy) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(c)) }

// String names the bucket, as in kv.Replica("settings").
func (r *Replica) String() string {
	if r == nil {
		return nilHandle
	}
	return fmt.Sprintf("kv.Replica(%q)", r.b.name)
}

// GoString is [Replica.String], for the verb %#v.
func (r *Replica) GoString() string { return r.String() }

// LogValue is [Replica.String], for package slog.
func (r *Replica) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(r)) }
