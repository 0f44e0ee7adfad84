package repository

import (
	"time"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/store"
)

// Deadline returns when a record expires, given the TTL of its bucket, or the zero time.
func Deadline(r *store.Record, ttl time.Duration) (deadline time.Time) {
	if ttl > 0 {
		deadline = time.Unix(0, r.Created).Add(ttl)
	}
	if own := time.Unix(0, r.Deadline); r.Deadline != 0 && (deadline.IsZero() || own.Before(deadline)) {
		deadline = own
	}
	return deadline
}

// IsExpiredValue reports whether a record is a value that has expired, given the TTL of its bucket.
func IsExpiredValue(r *store.Record, ttl time.Duration) bool {
	deadline := Deadline(r, ttl)
	return r.Operation.Kind() == store.Put && !deadline.IsZero() && time.Until(deadline) <= 0
}

// OwnDeadline returns the deadline that a write of a record's value keeps in a bucket with a TTL or
// 0, or the zero time.
func OwnDeadline(r *store.Record, ttl time.Duration) time.Time {
	if engine.OwnDeadline(r.Deadline, r.Operation, ttl) == 0 {
		return time.Time{}
	}
	return time.Unix(0, r.Deadline)
}
