package consumer

import "github.com/revkv/kv/natskv/internal/serve/advisory"

// advise publishes an event about a delivery.
func (c *Consumer) advise(kind advisory.Kind, r Receipt, reason string) {
	advisory.Publish(c.set.registry.clients, kind, advisory.Delivery{
		Stream: c.set.stream, Consumer: c.Name, Sequence: r.Sequence, Revision: r.Revision, Count: r.Count, Reason: reason,
	})
}
