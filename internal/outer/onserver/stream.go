package onserver

import (
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/revkv/kv"
)

// A Kind says which rules apply to the bucket in a stream.
type Kind int

const (
	// Plain is the bucket of any NATS client.
	Plain Kind = iota
	// Database is the bucket of a database. A limit of values that a plain client has set stays as it
	// is, until it is changed.
	Database
	// NewDatabase is a bucket that is created for a database, or converted to one.
	NewDatabase
)

// A stream holds the settings that a [kv.Config] determines, under their names in the JetStream API.
type stream struct {
	Description    string            `json:"description"`
	History        int64             `json:"max_msgs_per_subject"`
	MaxBytes       int64             `json:"max_bytes"`
	MaxMsgSize     int32             `json:"max_msg_size"`
	TTL            time.Duration     `json:"max_age"`
	LimitMarkerTTL time.Duration     `json:"subject_delete_marker_ttl"`
	Discard        string            `json:"discard"`
	Compression    string            `json:"compression"`
	Duplicates     time.Duration     `json:"duplicate_window"`
	AllowsTTLs     bool              `json:"allow_msg_ttl"`
	AllowsRollups  bool              `json:"allow_rollup_hdrs"`
	Metadata       map[string]string `json:"metadata"`
}

// Configure returns the configuration of a stream whose bucket has the configuration cfg. Settings
// that cfg does not determine stay as they are in current. S is the client's type for the JSON of a
// stream's configuration, which this package cannot import.
func Configure[S any](current S, cfg kv.Config, kind Kind) (S, error) {
	var s stream
	if err := convert(current, &s); err != nil {
		return current, err
	}
	s.configure(cfg, kind)

	// Decoding would add to the map of metadata, which the caller shares.
	result := current
	if err := convert(map[string]any{"metadata": nil}, &result); err != nil {
		return current, err
	}
	err := convert(s, &result)
	return result, err
}

func (s *stream) configure(cfg kv.Config, kind Kind) {
	s.AllowsTTLs = s.AllowsTTLs || cfg.LimitMarkerTTL > 0 || kind != Plain && cfg.DeleteMarkerTTL > 0
	s.AllowsRollups = s.AllowsRollups || cfg.LimitMarkerTTL > 0 // a limit marker is a purge
	s.Duplicates = ChangedWindow(s.Duplicates, s.TTL, cfg.TTL)

	switch kind {
	case Database:
		cfg = Encode(cfg, kv.Config{MaxValueSize: s.MaxMsgSize, Metadata: s.Metadata})
	case NewDatabase:
		cfg = Encode(cfg, kv.Config{})
	}
	s.Description = cfg.Description
	s.History = int64(max(cfg.History, 1))
	s.MaxBytes = cfg.MaxBytes
	s.MaxMsgSize = cfg.MaxValueSize
	s.TTL = cfg.TTL
	s.LimitMarkerTTL = cfg.LimitMarkerTTL
	s.Discard = "new"
	if cfg.Evict {
		s.Discard = "old"
	}
	s.Compression = "none"
	if cfg.Compression {
		s.Compression = "s2"
	}

	metadata := map[string]string{}
	for key, value := range s.Metadata {
		if strings.HasPrefix(key, ServerPrefix) {
			metadata[key] = value
		}
	}
	maps.Copy(metadata, cfg.Metadata)
	s.Metadata = metadata
}

// convert sets the fields of *to that the JSON of from has.
func convert(from, to any) error {
	encoded, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(encoded, to)
	}
	if err != nil {
		return fmt.Errorf("configure stream: %w", err)
	}
	return nil
}

// EffectiveMarkerTTL returns the LimitMarkerTTL that a server applies. It stores any duration, but
// counts whole seconds.
func EffectiveMarkerTTL(stored time.Duration) time.Duration { return stored.Truncate(time.Second) }
