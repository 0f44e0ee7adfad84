package backend

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

const (
	operationHeader = "KV-Operation"       // on markers that a client wrote
	reasonHeader    = "Nats-Marker-Reason" // on markers that the server wrote
)

// entry returns a message of the bucket's stream as an entry.
func (b *Remote) entry(msg *jetstream.RawStreamMsg) kv.Entry {
	e := kv.Entry{
		Bucket: b.Name(), Key: strings.TrimPrefix(msg.Subject, b.subject("")), Value: msg.Data, Size: len(msg.Data),
		Revision: msg.Sequence, Created: msg.Time.UTC(),
	}
	switch cmp.Or(msg.Header.Get(operationHeader), msg.Header.Get(reasonHeader)) {
	case "":
		e.Operation = kv.Put
	case "DEL", "Remove":
		e.Operation = kv.Delete
	default:
		e.Operation = kv.Purge
	}
	if ttl := lifetime(msg.Header.Get(jetstream.MsgTTLHeader), b.StreamConfig().MaxAge); ttl > 0 {
		e.Expires = e.Created.Add(ttl)
	}
	maps.DeleteFunc(msg.Header, func(name string, _ []string) bool {
		return name == operationHeader || strings.HasPrefix(name, "Nats-") && name != jetstream.MsgIDHeader
	})
	if len(msg.Header) > 0 {
		e.Headers = msg.Header
	}
	return e
}

// lifetime returns how long a message with a TTL header lives in a bucket, or 0 if it never expires.
func lifetime(header string, bucketTTL time.Duration) time.Duration {
	own, _ := time.ParseDuration(header) // 0 if the header is missing
	if seconds, err := strconv.ParseInt(header, 10, 32); err == nil {
		own = time.Duration(seconds) * time.Second
	}
	switch {
	case strings.EqualFold(header, "never"):
		return 0
	case own > 0 && bucketTTL > 0:
		return min(own, bucketTTL)
	}
	return max(own, bucketTTL)
}

// instructions are the prefixes of headers that a server stores with a message, and obeys again if
// they are written back: it would start a batch, remove other messages, or reject the write.
var instructions = []string{
	"Nats-Batch-", "Nats-Expected-", "Nats-Incr", "Nats-Schedule", "Nats-Stream-Source", jetstream.MsgRollup,
}

func isInstruction(header string) bool {
	return slices.ContainsFunc(instructions, func(prefix string) bool { return strings.HasPrefix(header, prefix) })
}

// OmittedHeaders returns the names of the headers that writes through b had to omit.
func (b *Remote) OmittedHeaders() []string {
	var names []string
	for name := range b.omittedHeaders.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return names
}
