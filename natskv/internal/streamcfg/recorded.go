package streamcfg

import (
	"maps"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// Buckets of releases without kv.Config.Compression and kv.Config.Evict record the corresponding
// settings of the stream in their metadata. A recorded setting is reported, but has no effect until
// a client requests it again: compression changes the format of the files, which those releases
// then reject, and eviction removes data.

func recordsCompression(cfg *kv.Config) bool { return cfg.Metadata[compressionKey] != "" }

func recordsDiscardOld(cfg *kv.Config) bool { return stored[Settings](cfg, settingsKey).DiscardOld }

// KeepRecorded returns a result of EngineConfig in the form that current has: a setting that
// current only records stays without effect. It reports whether there is such a setting.
func KeepRecorded(cfg kv.Config, current *kv.Config) (_ kv.Config, kept bool) {
	cfg.Metadata = maps.Clone(cfg.Metadata)
	if cfg.Compression && recordsCompression(current) {
		cfg.Metadata[compressionKey] = s2Compression
		cfg.Compression = current.Compression
		kept = true
	}
	if cfg.Evict && recordsDiscardOld(current) {
		cfg.Metadata[settingsKey] = string(broker.JSON(SettingsOf(&cfg)))
		cfg.Evict = current.Evict
		kept = true
	}
	return cfg, kept
}
