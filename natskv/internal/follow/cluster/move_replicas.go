package cluster

import (
	"cmp"
	"context"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// A move could restore the stream with all its replicas at once. But the servers then disagree on
// the stream's creation time: the one that has received the backup reports another time than its
// peers (see [replica.Identity]). The positions from which followers resume contain that time, so
// it should not change with the leader. A draft is therefore restored with one replica, and then
// scaled up. Only if the account's limits reject one replica is it restored with all.

// errNoCluster is the error with which a single server rejects a new stream with several replicas.
// Such a server accepts an update to any number of replicas, so replicate returns the error itself.
var errNoCluster = &jetstream.APIError{
	Code: 500, ErrorCode: jserr.CodeReplicasUnsupported, Description: "replicas > 1 not supported in non-clustered mode",
}

// tierOf returns the name of the account limits for streams with a number of replicas.
func tierOf(replicas int) string { return "R" + strconv.Itoa(replicas) }

// replicasFor returns how many servers of a cluster should store a moved bucket. The number in a
// backup is only a default, so a single server accepts the bucket too.
func (r *remote) replicasFor(b *streamBackup) int {
	return cmp.Or(r.Replicas, b.replicas, defaultReplicas)
}

// replicate gives the draft the replicas that the bucket should have.
func (t *restore) replicate(ctx context.Context) error {
	wanted := t.remote.replicasFor(t.backup)
	if t.backup.stream.Replicas == wanted {
		return nil
	}
	unchanged, err := t.update(ctx, t.draft())
	if err != nil {
		return err
	}
	if unchanged.CachedInfo().Cluster == nil { // only the response of a single server lacks it
		if t.remote.Replicas != 0 {
			return errNoCluster
		}
		return nil
	}
	t.backup.stream.Replicas = wanted
	if err := t.checkSpace(); err != nil {
		return err
	}
	_, err = t.update(ctx, t.draft())
	if hasCode(err, codeNoPeers) && t.remote.Replicas == 0 && wanted > defaultReplicas { // the lost cluster was larger
		t.backup.stream.Replicas = defaultReplicas
		_, err = t.update(ctx, t.draft())
	}
	return err
}

// checkSpace returns an error if the account cannot store all replicas. A cluster would accept the
// update, and the new replicas might never catch up.
func (t *restore) checkSpace() error {
	replicas := t.backup.stream.Replicas
	tier, isTiered := t.account.Tiers[tierOf(replicas)]
	if !isTiered {
		tier = t.account.Tier
	}
	used, limit := tier.Store, tier.Limits.MaxStore
	if t.backup.stream.Storage == jetstream.MemoryStorage {
		used, limit = tier.Memory, tier.Limits.MaxMemory
	}
	if isTiered { // its limit is for each replica
		limit *= int64(replicas)
	}
	needed := t.backup.state.Bytes * uint64(replicas)
	if limit <= 0 || used+needed <= uint64(limit) {
		return nil
	}
	return fmt.Errorf("%d replicas need %d bytes, and the account uses %d of %d; %s; %s",
		replicas, needed, used, limit, remedies[codeAccountFull], replicasRemedy)
}
