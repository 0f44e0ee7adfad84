package onserver

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// Operation returns the operation of a stored message.
func (h Header) Operation() store.Operation {
	switch cmp.Or(h.get(OperationHeader), h.get(ReasonHeader)) {
	case "":
		return store.Put
	case "DEL", "Remove":
		return store.Delete
	}
	return store.Purge
}

// Expires returns when a stored message expires in a bucket with a TTL or 0, or the zero time. From
// then on the newest message of a key hides the key and its history, although the server may still
// hold them.
func (h Header) Expires(created time.Time, bucketTTL time.Duration) time.Time {
	deadline, isExact := h.ExactDeadline(created.UnixNano())
	if deadline == mvcc.Exempt || strings.EqualFold(h.get(TTLHeader), never) {
		return time.Time{}
	}
	var expires time.Time
	switch ttl := ParseTTL(h.get(TTLHeader)); {
	case isExact && deadline > 0:
		expires = time.Unix(0, deadline).UTC()
	case !isExact && ttl > 0:
		expires = created.Add(ttl)
	}
	if aged := created.Add(bucketTTL); bucketTTL > 0 && (expires.IsZero() || aged.Before(expires)) {
		return aged
	}
	return expires
}

// ParseTTL parses a TTLHeader: a duration or a number of seconds. It returns 0 for anything else.
func ParseTTL(value string) time.Duration {
	if seconds, err := strconv.ParseInt(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	ttl, _ := time.ParseDuration(value)
	return ttl
}
