package backend

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv"
)

// A BucketOption changes a setting of the stream of a bucket. It takes precedence over a field of
// [kv.Config] with the same meaning.
type BucketOption func(*jetstream.StreamConfig)

// WithOptions returns a stream with the options applied.
func WithOptions(stream jetstream.StreamConfig, opts []BucketOption) jetstream.StreamConfig {
	for _, opt := range opts {
		opt(&stream)
	}
	return stream
}

// WithFields returns cfg with the options applied for which it has a field.
func WithFields(cfg kv.Config, opts []BucketOption) kv.Config {
	stream := natskv.StreamOfConfig(kv.Config{Evict: cfg.Evict, Compression: cfg.Compression})
	setFields(&cfg, WithOptions(stream, opts))
	return cfg
}

// setFields sets the fields of cfg that natskv.SetEngineConfig omits.
func setFields(cfg *kv.Config, stream jetstream.StreamConfig) {
	cfg.Evict = stream.Discard == jetstream.DiscardOld
	cfg.Compression = stream.Compression != jetstream.NoCompression
}

// UserMetadata returns the metadata that holds no settings.
func UserMetadata(metadata map[string]string) map[string]string {
	return withoutPrefix(withoutPrefix(metadata, onserver.ServerPrefix), onserver.LocalPrefix)
}

func withoutPrefix(metadata map[string]string, prefix string) map[string]string {
	metadata = maps.Clone(metadata)
	maps.DeleteFunc(metadata, func(name, _ string) bool { return strings.HasPrefix(name, prefix) })
	return metadata
}

// inherit returns metadata together with the entries of old that have a prefix.
func inherit(metadata, old map[string]string, prefix string) map[string]string {
	merged := map[string]string{}
	for name, value := range old {
		if strings.HasPrefix(name, prefix) {
			merged[name] = value
		}
	}
	maps.Copy(merged, metadata)
	return merged
}

// CheckDirectoryOptions rejects the settings that a directory cannot record.
func CheckDirectoryOptions(opts []BucketOption) error {
	switch c := WithOptions(jetstream.StreamConfig{}, opts); {
	case c.Replicas > 1:
		return fmt.Errorf("%w: %d replicas need a NATS cluster", errors.ErrUnsupported, c.Replicas)
	case c.Placement != nil:
		return fmt.Errorf("%w: a cluster and tags need a NATS cluster", errors.ErrUnsupported)
	case c.RePublish != nil, c.Mirror != nil, c.Sources != nil:
		return fmt.Errorf("%w: republishing, mirrors and sources need a server", errors.ErrUnsupported)
	}
	return nil
}

// recordOptions returns cfg with the options in its fields, or else in its metadata, where natskv
// finds them.
func recordOptions(cfg kv.Config, opts []BucketOption) (kv.Config, error) {
	if err := CheckDirectoryOptions(opts); err != nil {
		return cfg, err
	}
	cfg = WithFields(cfg, opts)
	if len(opts) == 0 && !cfg.Evict && !cfg.Compression {
		return cfg, nil
	}
	// The directory validates the other fields, and its errors name them.
	stream := natskv.StreamOfConfig(kv.Config{Bucket: "B", History: 1, Metadata: cfg.Metadata})
	after, err := natskv.ConfigOfStream(WithOptions(stream, opts))
	if err != nil {
		return cfg, err
	}
	before, err := natskv.ConfigOfStream(stream)
	if err != nil {
		return cfg, err
	}
	cfg.Metadata = applyDifference(cfg.Metadata, before.Metadata, after.Metadata)

	// Earlier releases recorded these two settings without applying them. Such a record remains
	// until its setting is turned on or off.
	if before.Compression && (cfg.Compression || !after.Compression) {
		replaceEntry(cfg.Metadata, after.Metadata, onserver.LocalPrefix+"compression")
	}
	if before.Evict && (cfg.Evict || !after.Evict) {
		replaceEntry(cfg.Metadata, after.Metadata, onserver.LocalPrefix+"stream")
	}
	return cfg, nil
}

// replaceEntry makes an entry of metadata the same as in from, which may lack it.
func replaceEntry(metadata, from map[string]string, name string) {
	delete(metadata, name)
	if value, ok := from[name]; ok {
		metadata[name] = value
	}
}

// applyDifference returns base with the changes that lead from before to after.
func applyDifference[M ~map[string]V, V any](base, before, after M) M {
	result := M{}
	maps.Copy(result, base)
	for name := range before {
		if _, kept := after[name]; !kept {
			delete(result, name)
		}
	}
	for name, value := range after {
		if !reflect.DeepEqual(before[name], value) {
			result[name] = value
		}
	}
	return result
}

// Settings are a configuration in its JSON form. Unlike a struct, they include the settings of
// newer servers.
type Settings map[string]any

// UnmarshalJSON keeps numbers exact: sizes and nanoseconds exceed the precision of a float64.
func (s *Settings) UnmarshalJSON(data []byte) error {
	d := json.NewDecoder(strings.NewReader(string(data)))
	d.UseNumber()
	return d.Decode((*map[string]any)(s))
}

// SettingsOf returns the settings of a stream or of a bucket.
func SettingsOf[C jetstream.StreamConfig | kv.Config](config C) Settings {
	var s Settings
	encoded, _ := json.Marshal(config) // fails only for invalid enumerations
	_ = json.Unmarshal(encoded, &s)
	return s
}

// Decoded returns the settings of a stream as they apply to its bucket. A bucket of
// natskv.OpenCluster keeps some of them in the metadata, and its max_msg_size includes headroom.
func (s Settings) Decoded() Settings {
	var stream struct {
		MaxMsgSize int32 `json:"max_msg_size"`
		Metadata   map[string]string
	}
	encoded, _ := json.Marshal(s) // it was decoded from JSON
	if json.Unmarshal(encoded, &stream) != nil {
		return s
	}
	cfg := onserver.Decode(kv.Config{MaxValueSize: stream.MaxMsgSize, Metadata: stream.Metadata})
	before := SettingsOf(jetstream.StreamConfig{MaxMsgSize: stream.MaxMsgSize, Metadata: stream.Metadata})
	after := SettingsOf(jetstream.StreamConfig{MaxMsgSize: cfg.MaxValueSize, Metadata: cfg.Metadata})
	return applyDifference(s, before, after)
}

// A Difference is a setting that has changed. Its values are in JSON, and "" if they are not set.
type Difference struct{ Name, From, To string }

// Differences lists the settings that have another value in after, in alphabetical order. It
// ignores the name of the bucket, and the metadata of the server.
func (s Settings) Differences(after Settings) []Difference {
	from, to := s.normal(), after.normal()
	names := slices.Concat(slices.Collect(maps.Keys(from)), slices.Collect(maps.Keys(to)))
	slices.Sort(names)
	var list []Difference
	for _, name := range slices.Compact(names) {
		if from[name] != to[name] {
			list = append(list, Difference{name, from[name], to[name]})
		}
	}
	return list
}

// normal returns the JSON of each setting that is set.
func (s Settings) normal() map[string]string {
	stream, _ := s["name"].(string)
	anyBucket := strings.NewReplacer("$KV."+strings.TrimPrefix(stream, streamPrefix)+".", "$KV.BUCKET.")
	texts := map[string]string{}
	for name, value := range s {
		if value = withoutDefaults(value); value == nil || name == "name" {
			continue
		}
		var text strings.Builder
		e := json.NewEncoder(&text)
		e.SetEscapeHTML(false)
		_ = e.Encode(value) // it was decoded from JSON
		texts[name] = strings.TrimSpace(text.String())
	}
	if subjects, ok := texts["subjects"]; ok {
		texts["subjects"] = anyBucket.Replace(subjects)
	}
	return texts
}

// withoutDefaults returns a JSON value without the parts that mean "not set", or nil if nothing
// remains. Servers and clients of different versions spell them differently, or omit them.
func withoutDefaults(value any) any {
	switch v := value.(type) {
	case map[string]any:
		set := map[string]any{}
		for name, field := range v {
			if field = withoutDefaults(field); field != nil && !strings.HasPrefix(name, onserver.ServerPrefix) {
				set[name] = field
			}
		}
		if len(set) == 0 {
			return nil
		}
		return set
	case []any:
		if len(v) == 0 {
			return nil
		}
		return v
	}
	if slices.Contains([]any{false, "", "none", json.Number("0"), json.Number("-1")}, value) {
		return nil
	}
	return value
}

// LostOnServer lists the fields of a configuration that a stream cannot represent.
func LostOnServer(cfg kv.Config) ([]Difference, error) {
	back, err := natskv.ConfigOfStream(natskv.StreamOfConfig(cfg))
	if err != nil {
		return nil, err
	}
	// The metadata represents the same settings, perhaps under other keys or in place of a field.
	back.Metadata = cfg.Metadata
	back.Evict = back.Evict && cfg.Evict
	back.Compression = back.Compression && cfg.Compression
	return SettingsOf(cfg).Differences(SettingsOf(back)), nil
}

// Renamed returns the configuration of a copy of a bucket under another name. The copy does not
// republish, because subscribers would take its writes for those of the original.
func Renamed(cfg kv.Config, name string) kv.Config {
	cfg.Metadata = withoutPrefix(cfg.Metadata, onserver.LocalPrefix+"republish")
	cfg.Bucket = name
	return cfg
}

// LocalSettings returns the settings that a local bucket has on a server. For a bucket from the backup
// of a server, they include those that only its original stream had.
func LocalSettings(cfg kv.Config) Settings {
	s := SettingsOf(natskv.StreamOfConfig(cfg))
	_ = s.UnmarshalJSON([]byte(cfg.Metadata[onserver.OriginalKey])) // other buckets have no such record
	return s
}
