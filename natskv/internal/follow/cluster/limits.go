package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// defaultReplicas is how many servers of a cluster store a new bucket.
const defaultReplicas = 3

// Error codes of the limits of an account.
const (
	codeAccountFull      jetstream.ErrorCode = 10002
	codeTooManyStreams   jetstream.ErrorCode = 10027
	codeMaxBytesRequired jetstream.ErrorCode = 10113
	codeNoTier           jetstream.ErrorCode = 10120
	codeMaxBytesTooLarge jetstream.ErrorCode = 10122
)

const (
	replicasRemedy = "natskv.ClusterReplicas sets how many servers store a bucket"
	storageRemedy  = "erase keys, delete a bucket, or raise it"
	spaceRemedy    = "MaxBytes is reserved for each replica: lower it, delete a bucket, or raise the limit; " + replicasRemedy
)

// remedies holds the limit behind an error of a server, and what to do about it.
var remedies = map[jetstream.ErrorCode]string{
	codeNoPeers:                   replicasRemedy,
	jserr.CodeReplicasUnsupported: replicasRemedy,
	codeNoTier:                    "the account has no tier for this number of replicas; " + replicasRemedy,
	jserr.CodeStorageExceeded:     "the limit is max_file of the account or the server, and " + spaceRemedy,
	jserr.CodeMemoryExceeded:      "the limit is max_mem of the account or the server, and " + spaceRemedy,
	codeAccountFull:               "the limit is the account's storage (max_file or max_mem): " + storageRemedy,
	codeNoResources:               "the limit is the server's storage (max_file or max_mem): " + storageRemedy,
	jserr.CodeBatchIncomplete:     "a server drops a batch if too many are open, or if it exceeds the account's storage (max_file or max_mem): " + storageRemedy,
	codeTooManyStreams:            "each bucket is a stream: delete one, or raise max_streams of the account",
	codeMaxBytesRequired:          "set MaxBytes of the bucket, because the account has max_bytes_required",
	codeMaxBytesTooLarge:          "lower MaxBytes of the bucket, or raise disk_max_stream_bytes of the account",
}

// withRemedy adds the remedy to the error of a limit. It returns other errors unchanged.
func withRemedy(err error) error {
	if api, ok := errors.AsType[*jetstream.APIError](err); ok && remedies[api.ErrorCode] != "" {
		return fmt.Errorf("%w; %s", err, remedies[api.ErrorCode])
	}
	return err
}

// lacksInbox reports whether a request of an opening database has timed out because
// max_subscriptions has made the server reject the subscription to responses. The connection's
// error does not say which subscription was rejected. So if the connection had that error before
// the request (known), it counts only after several timeouts.
func (r *remote) lacksInbox(known error, timeout time.Duration) bool {
	isRejected := r.isOpening() && r.nc.LastError() == nats.ErrMaxSubscriptionsExceeded
	return isRejected && (known != nats.ErrMaxSubscriptionsExceeded || timeout >= 2*firstTimeout)
}

// wantedReplicas returns how many servers of a cluster should store a new bucket.
func (r *remote) wantedReplicas() int { return cmp.Or(r.Replicas, defaultReplicas) }

// isSingleServer reports whether a request for a new, replicated stream was rejected by a server
// without a cluster, so that it should be repeated with one replica. The connection's own server
// cannot tell, because it can be a leaf node.
func (r *remote) isSingleServer(ctx context.Context, stream jetstream.StreamConfig, rejection error) bool {
	limits := []jetstream.ErrorCode{jserr.CodeStorageExceeded, codeNoTier, codeTooManyStreams, codeMaxBytesRequired, codeMaxBytesTooLarge}
	if !hasCode(rejection, limits...) {
		return hasCode(rejection, jserr.CodeReplicasUnsupported)
	}
	// Either kind of server can report a limit of the account. But a single server checks those
	// limits before the configuration, and a cluster after it. So only a single server still
	// reports the limit for a configuration that is invalid.
	stream.Duplicates = -1
	_, err := retry(ctx, r, "STREAM.CREATE."+stream.Name, func(ctx context.Context) (jetstream.Stream, error) {
		return r.js.CreateStream(ctx, stream)
	})
	return hasCode(err, limits...)
}
