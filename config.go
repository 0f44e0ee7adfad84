package kv

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv/internal/mvcc"
)

// Limits on configurations and values. Those on History, Description and Metadata are the limits of
// a NATS server.
const (
	// MaxHistory is the maximum of Config.History.
	MaxHistory = 64
	// MaxDescriptionLength is the maximum length of a description in bytes.
	MaxDescriptionLength = 4096
	// MaxMetadataLength is the maximum length of all metadata keys and values together in bytes.
	MaxMetadataLength = 131072
	// MaxValueLength is the maximum length of a value in any bucket in bytes, and of all values in
	// a batch.
	MaxValueLength = 1 << 30
)

// A Config describes a bucket. Only Bucket is required. The zero value of every other field is its
// default.
//
// The fields are those of jetstream.KeyValueConfig that have a meaning in one process.
type Config struct {
	// Bucket is the name. It consists of a-z A-Z 0-9 _ and -, and has at most MaxBucketNameLength
	// bytes.
	Bucket string `json:"bucket"`

	// Description is UTF-8 text of at most MaxDescriptionLength bytes.
	Description string `json:"description,omitempty"`

	// History is how many revisions of each key are kept, markers included, from 1 to MaxHistory. 0
	// means 1. Lowering it removes the oldest revisions of every key. Raising it restores nothing.
	History uint8 `json:"history"`

	// MaxValueSize is the maximum length of a value in bytes, with its headers. 0 and negative values
	// mean no limit, and Status reports them as -1. Lowering it does not affect existing values.
	MaxValueSize int32 `json:"max_value_size"`

	// MaxBytes is the maximum size of the bucket in bytes. The keys, values and headers of all kept
	// revisions count. 0 and negative values mean no limit, and Status reports them as -1. A write
	// succeeds if the bucket is within the limit afterwards, or not larger than before. Nothing is
	// evicted. Delete and Purge always succeed. Lowering the limit removes nothing.
	MaxBytes int64 `json:"max_bytes"`

	// TTL is how long each revision lives, counted from its creation. 0 means forever. Any duration
	// is valid. When the newest revision of a key expires, the key is gone. It leaves a limit
	// marker if LimitMarkerTTL is set. A new TTL applies to existing revisions: those that are too
	// old expire at once.
	TTL time.Duration `json:"ttl,omitempty"`

	// LimitMarkerTTL, if not 0, makes the bucket write a limit marker when a key expires: a
	// revision with operation Purge, which watchers receive. The marker expires after this time, or
	// after TTL if that is shorter. See ADR-48.
	//
	// With a durable store, the marker follows a moment after the deadline, because it is written
	// to disk. The key itself is gone at the deadline.
	LimitMarkerTTL time.Duration `json:"limit_marker_ttl,omitempty"`

	// DeleteMarkerTTL, if not 0, is how long the markers of Delete and Purge live that have no KeyTTL of their own. When
	// the marker expires, nothing is left of the key, so a bucket whose keys are used once, such as a queue, does not grow.
	// Without it, each deleted key takes about 200 bytes until [Bucket.PurgeDeletes]. A change applies to later markers.
	// Buckets of NATS have nothing like it.
	DeleteMarkerTTL time.Duration `json:"delete_marker_ttl,omitempty"`

	// Metadata belongs to the user. It is UTF-8 of at most MaxMetadataLength bytes.
	Metadata map[string]string `json:"metadata,omitempty"`
}

// normal returns the configuration with defaults filled in and maps copied. It fails if a field is
// invalid.
func (c Config) normal(op string) (Config, error) {
	if c.History == 0 {
		c.History = 1
	}
	if c.MaxValueSize <= 0 {
		c.MaxValueSize = -1
	}
	if c.MaxBytes <= 0 {
		c.MaxBytes = -1
	}
	if len(c.Metadata) == 0 {
		c.Metadata = nil
	}
	c.Metadata = maps.Clone(c.Metadata)
	return c, c.check(op)
}

// check returns an error for a field with an invalid value.
func (c *Config) check(op string) error {
	invalid := func(field, format string, args ...any) error {
		return &BucketError{Op: op, Bucket: c.Bucket, Field: field, Reason: fmt.Sprintf(format, args...), Err: ErrInvalidConfig}
	}
	metadata, metadataLength := true, 0
	for k, v := range c.Metadata {
		metadata, metadataLength = metadata && utf8.ValidString(k) && utf8.ValidString(v), metadataLength+len(k)+len(v)
	}
	switch {
	case c.History > MaxHistory:
		return &BucketError{
			Op: op, Bucket: c.Bucket, Field: "History", Err: ErrHistoryTooLarge,
			Reason: fmt.Sprintf("is %d, the most is %d", c.History, MaxHistory),
		}
	case c.TTL < 0:
		return invalid("TTL", "is negative: %v", c.TTL)
	case c.LimitMarkerTTL < 0:
		return invalid("LimitMarkerTTL", "is negative: %v", c.LimitMarkerTTL)
	case c.DeleteMarkerTTL < 0:
		return invalid("DeleteMarkerTTL", "is negative: %v", c.DeleteMarkerTTL)
	case len(c.Description) > MaxDescriptionLength:
		return invalid("Description", "has %d bytes, the most is %d", len(c.Description), MaxDescriptionLength)
	case metadataLength > MaxMetadataLength:
		return invalid("Metadata", "has %d bytes, the most is %d", metadataLength, MaxMetadataLength)
	case !utf8.ValidString(c.Description):
		return invalid("Description", "is not valid UTF-8")
	case !metadata:
		return invalid("Metadata", "is not valid UTF-8")
	}
	return nil
}

// difference returns the name of a field that is different in other, and says how, or "".
func (c *Config) difference(other *Config) (field, reason string) {
	mine, others := reflect.ValueOf(*c), reflect.ValueOf(*other)
	for i := range mine.NumField() {
		a, b := mine.Field(i), others.Field(i)
		if reflect.DeepEqual(a.Interface(), b.Interface()) {
			continue
		}
		format := "is %v, not %v"
		if a.Kind() == reflect.String || a.Kind() == reflect.Map {
			format = "is %q, not %q"
		}
		return mine.Type().Field(i).Name, fmt.Sprintf(format, a, b)
	}
	return "", ""
}

// engine returns what the engine needs to know.
func (c *Config) engine() mvcc.Config {
	return mvcc.Config{
		Depth: int(c.History), MaxValue: max(int64(c.MaxValueSize), 0), MaxBytes: max(c.MaxBytes, 0),
		TTL: c.TTL, MarkerTTL: c.LimitMarkerTTL, DeleteTTL: c.DeleteMarkerTTL,
	}
}

// A storedConfig is what the backend stores for a bucket.
type storedConfig struct {
	Config
	Importing bool          `json:"importing,omitempty"` // the bucket is not complete
	Created   int64         `json:"created,omitempty"`   // in nanoseconds since 1970
	Copied    bool          `json:"copied,omitempty"`    // see Bucket.copied
	Trimmed   *mvcc.Trimmed `json:"trimmed,omitempty"`   // nil if that is not known
	Source    *[]byte       `json:"source,omitempty"`    // of a replica; nil for other buckets
	Stored    string        `json:"stored,omitempty"`    // the name in the backend if it is another one
}

// A laterConfig is what the backend stores for configurations with the last two fields. Releases without these reject the
// TTL, and with it the directory, so they do not write to a replica.
type laterConfig struct {
	Bucket string        `json:"bucket"` // for their error
	TTL    time.Duration `json:"ttl"`
	Later  *storedConfig `json:"later"`
}

func (c storedConfig) encode() ([]byte, error) {
	if c.Source == nil && c.Stored == "" {
		return json.Marshal(c)
	}
	return json.Marshal(laterConfig{c.Bucket + " (which needs a later release)", -1, &c})
}

func decodeConfig(data []byte) (c storedConfig, err error) {
	var later laterConfig
	if err = json.Unmarshal(data, &later); later.Later != nil {
		c = *later.Later
	} else if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		return storedConfig{}, fmt.Errorf("kv: config of a bucket: %w", err)
	}
	c.Config, err = c.normal("open bucket")
	return c, err
}
