package streamcfg

import (
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/jserr"
)

const (
	maxReplicas = 5
	minTTL      = 100 * time.Millisecond // also of the duplicate window

	// impossibleSize is a MaxBytes for which no server has space.
	impossibleSize = 1 << 60
)

// CheckConfig returns the error of a server for an invalid configuration, or an UnsupportedError
// for a feature that needs a server. The checks are in the order of nats-server.
func CheckConfig(c *jetstream.KeyValueConfig, metadataSize int) error {
	switch {
	case len(c.Bucket) > kv.MaxBucketNameLength:
		return jserr.InvalidStream("stream name is too long, maximum allowed is 255")
	case len(validUTF8(c.Description)) > kv.MaxDescriptionLength:
		return jserr.InvalidStream("stream description is too long, maximum allowed is %d", kv.MaxDescriptionLength)
	case metadataSize > kv.MaxMetadataLength:
		return jserr.InvalidStream("stream metadata exceeds maximum size of %d bytes", kv.MaxMetadataLength)
	case c.Replicas > maxReplicas:
		return jserr.InvalidStream("maximum replicas is %d", maxReplicas)
	case c.Replicas < 0:
		return jserr.New(400, jserr.CodeNegativeReplicas, "replicas count cannot be negative")
	case c.TTL < 0:
		return jserr.InvalidStream("max age can not be negative")
	case c.TTL != 0 && c.TTL < minTTL:
		return jserr.InvalidStream("max age needs to be >= 100ms")
	case c.LimitMarkerTTL > 0 && c.LimitMarkerTTL < time.Second:
		return jserr.InvalidStream("subject delete marker TTL must be at least 1 second")
	case c.LimitMarkerTTL < 0:
		return jserr.InvalidStream("subject delete marker TTL must not be negative")
	}
	return checkFeatures(c)
}

// CheckStored is CheckConfig for a configuration with the metadata that a server adds. Like a
// single server it rejects more than one replica, unless acceptReplicas is set.
func CheckStored(c *jetstream.KeyValueConfig, acceptReplicas bool) error {
	if err := CheckConfig(c, neededMetadataSize+MetadataSize(UserMetadata(c.Metadata))); err != nil {
		return err
	}
	if c.Replicas > 1 && !acceptReplicas {
		return jserr.New(500, jserr.CodeReplicasUnsupported, "replicas > 1 not supported in non-clustered mode")
	}
	return nil
}

// CheckSpace rejects a MaxBytes that every server would reject for lack of space.
func CheckSpace(c *jetstream.KeyValueConfig) error {
	switch {
	case c.MaxBytes < impossibleSize:
		return nil
	case c.Storage == jetstream.MemoryStorage:
		return jserr.New(500, jserr.CodeMemoryExceeded, "insufficient memory resources available")
	}
	return jserr.New(500, jserr.CodeStorageExceeded, "insufficient storage resources available")
}

// CheckChange returns the error of a server for an update that it does not permit.
func CheckChange(current *kv.Config, c *jetstream.KeyValueConfig, set Settings) error {
	old := SettingsOf(current)
	switch {
	case c.Storage != ClientConfig(current).Storage:
		return jserr.InvalidStream("stream configuration update can not change storage type")
	case c.LimitMarkerTTL == 0 && (current.LimitMarkerTTL > 0 || old.AllowMsgTTL && !set.AllowMsgTTL):
		return jserr.InvalidStream("message TTL status can not be disabled")
	case !old.AllowDelete && set.AllowDelete:
		return jserr.InvalidStream("stream configuration update can not cancel deny message deletes")
	case old.DenyPurge && !set.DenyPurge:
		return jserr.InvalidStream("stream configuration update can not cancel deny purge")
	}
	return CheckSpace(c)
}

// noCopying explains why mirrors, sources and republishing to a bucket are unsupported.
const noCopying = "buckets do not copy from each other"

// checkFeatures rejects unknown fields and features that need a server.
func checkFeatures(c *jetstream.KeyValueConfig) error {
	if err := checkFields(c, configFields); err != nil {
		return err
	}
	if err := checkFields(c.Placement, placementFields); err != nil {
		return err
	}
	switch {
	case c.Mirror != nil:
		return jserr.Unsupported(fmt.Sprintf("Mirror of bucket %q", c.Bucket), noCopying)
	case len(c.Sources) > 0:
		return jserr.Unsupported(fmt.Sprintf("Sources of bucket %q", c.Bucket), noCopying)
	case c.RePublish != nil:
		return checkRepublish(c.Bucket, withDefaultSource(c.RePublish))
	}
	return nil
}

// The known fields of the client's configurations. A newer client may have more.
var (
	configFields = []string{
		"Bucket", "Description", "MaxValueSize", "History", "TTL", "MaxBytes", "Storage", "Replicas",
		"Placement", "RePublish", "Mirror", "Sources", "Compression", "LimitMarkerTTL", "Metadata",
	}
	placementFields = []string{"Cluster", "Tags"}
)

// checkFields rejects a configuration that sets an unknown field.
func checkFields[T any](cfg *T, known []string) error {
	if cfg == nil {
		return nil
	}
	for f, v := range reflect.ValueOf(cfg).Elem().Fields() {
		if !v.IsZero() && !slices.Contains(known, f.Name) {
			return jserr.Unsupported(fmt.Sprintf("%s of %T", f.Name, *cfg), "this module does not know the field")
		}
	}
	return nil
}
