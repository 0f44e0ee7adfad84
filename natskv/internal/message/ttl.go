package message

import "time"

// ServerTTL returns the shortest TTL that a server accepts and that is at least d.
func ServerTTL(d time.Duration) time.Duration {
	whole := d.Truncate(time.Second)
	if whole < d && whole+time.Second > whole {
		whole += time.Second
	}
	return max(whole, time.Second)
}

// TTLWithin returns the TTL of a message that must expire within limit. ttl is its own, or 0.
//
// When the newest revision of a key expires, the engine removes the key. A server removes only that
// message, and the previous value returns. So older messages must not outlive the newest.
func TTLWithin(ttl, limit time.Duration) time.Duration {
	limit = max(limit.Truncate(time.Second), time.Second)
	if ttl == 0 {
		return limit
	}
	return min(ttl, limit)
}
