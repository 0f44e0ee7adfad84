package cluster

import (
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// The placement of a bucket in a backup can name the cluster that was lost, so no other cluster
// would take the bucket. A restore therefore drops that name once it is rejected. It keeps the
// tags, because they can say where the data may be stored, as "eu" does.

// dropCluster removes the name of the cluster from the placement, unless it is that of the
// connected one. It reports whether the placement has changed.
func (b *streamBackup) dropCluster(connected string) bool {
	old := b.stream.Placement
	if old.Cluster == "" || old.Cluster == connected {
		return false
	}
	b.stream.Placement = nil
	if len(old.Tags) > 0 {
		b.stream.Placement = &jetstream.Placement{Tags: old.Tags}
	}
	return true
}

// A placementError means that a cluster has no servers for the placement of a bucket.
type placementError struct {
	placement jetstream.Placement
	cause     error
}

func (e *placementError) Error() string {
	var needs []string
	if e.placement.Cluster != "" {
		needs = append(needs, fmt.Sprintf("in the cluster %q", e.placement.Cluster))
	}
	if len(e.placement.Tags) > 0 {
		needs = append(needs, fmt.Sprintf("with the tags %q in their server_tags", e.placement.Tags))
	}
	return fmt.Sprintf("its placement needs running servers %s, and free space on them: %v", strings.Join(needs, " and "), e.cause)
}

func (e *placementError) Unwrap() error { return e.cause }
