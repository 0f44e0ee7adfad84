package cluster

import (
	"cmp"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A bucket that moves in gets the stream of a database, which allows batches, TTLs and direct gets.
// That is wrong for a bucket from the backup of a server: CreateKeyValue fails if the stream differs
// in any setting, so its program would not start again. Such a bucket has a record of its original
// stream, and returns as it was. Once it is promoted, it is an ordinary local bucket.
//
// Sources are not restored. A new stream would fetch their messages again, and overwrite newer
// values with them.

// applyOriginal gives the stream the settings that the backup of a server has recorded, if any.
func (c *conversion) applyOriginal() {
	original := streamcfg.OriginalOf(&c.config)
	if original == nil || !c.target.restores {
		return
	}
	c.replicas = original.Replicas
	if !c.target.upgrades {
		c.stream = streamcfg.ServerConfig(&c.config)
		c.stream.Metadata = streamcfg.UserMetadata(c.stream.Metadata)
		c.stream.AllowMsgTTL = c.stream.AllowMsgTTL || c.hasDeadlines
	}
	if !c.target.isOwnServer { // it rejects settings that a local bucket cannot have
		c.applyLimits(original)
	}
}

// applyLimits restores the limits of the original stream, except those that would remove revisions.
// A replica can hold more revisions than max_msgs for a moment.
func (c *conversion) applyLimits(original *jetstream.StreamConfig) {
	s := &c.stream
	s.MaxConsumers = cmp.Or(original.MaxConsumers, s.MaxConsumers)
	s.ConsumerLimits = original.ConsumerLimits
	s.DiscardNewPerSubject = original.DiscardNewPerSubject && s.Discard == jetstream.DiscardNew
	if original.MaxMsgs > 0 && c.state.Msgs <= uint64(original.MaxMsgs) {
		s.MaxMsgs = original.MaxMsgs
	}
	// If a message is exempt from the TTL of its stream, a replica has no TTL, and each other
	// revision has a deadline instead.
	c.exemptsPermanent = original.MaxAge > 0 && s.MaxAge == 0 && s.AllowMsgTTL
	if c.exemptsPermanent {
		s.Duplicates = cmp.Or(original.Duplicates, onserver.ChangedWindow(s.Duplicates, 0, original.MaxAge))
		s.MaxAge = original.MaxAge
	}
}
