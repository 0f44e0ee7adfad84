package streamcfg

import (
	"maps"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// IsDatabase is onserver.IsDatabase for a stream.
func IsDatabase(s *jetstream.StreamConfig) bool {
	return onserver.IsDatabase(s.AllowAtomicPublish, s.AllowMsgTTL, s.Metadata)
}

// Evicts reports whether a stream drops its oldest messages to stay within its size.
func Evicts(s *jetstream.StreamConfig) bool {
	return s.Discard == jetstream.DiscardOld && s.MaxBytes > 0
}

// AsDatabase returns cfg with a record that its stream is the bucket of a database.
func AsDatabase(cfg kv.Config) kv.Config {
	set := stored[Settings](&cfg, settingsKey)
	set.AllowAtomic = true
	set.AllowMsgTTL = true
	metadata := map[string]string{}
	maps.Copy(metadata, cfg.Metadata)
	metadata[settingsKey] = string(broker.JSON(set))
	cfg.Metadata = metadata
	return cfg
}

// Encoded applies onserver.Encode if cfg records that its stream is the bucket of a database.
func Encoded(cfg kv.Config) kv.Config {
	if !onserver.IsDatabase(SettingsOf(&cfg).AllowAtomic, HasTTLs(&cfg), cfg.Metadata) {
		return cfg
	}
	// The bucket behind a server of natskv is encoded already.
	return onserver.Encode(onserver.Decode(cfg), kv.Config{})
}
