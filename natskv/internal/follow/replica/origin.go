package replica

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// The headers of delete and purge markers.
const (
	operationHeader = "KV-Operation"
	operationDelete = "DEL"
	operationPurge  = "PURGE"
)

// An Origin is the bucket on the server. It is looked up at its first use, so that a replica can
// start without a network.
type Origin struct {
	js     jetstream.JetStream
	name   string
	client atomic.Pointer[jetstream.KeyValue]
	config atomic.Pointer[jetstream.StreamConfig]
}

// NewOrigin returns the bucket of a name. It makes no request.
func NewOrigin(js jetstream.JetStream, name string) *Origin { return &Origin{js: js, name: name} }

// Unreachable returns an error if the connection is down.
func (o *Origin) Unreachable() error {
	switch nc := o.js.Conn(); {
	case nc.IsClosed():
		return nats.ErrConnectionClosed
	case !nc.IsConnected():
		return nats.ErrDisconnected
	}
	return nil
}

// AwaitConnection waits while the client reconnects: see [onserver.AwaitConnection].
func (o *Origin) AwaitConnection(ctx context.Context) error {
	return onserver.AwaitConnection(ctx, o.js.Conn(), o.js.Options().DefaultTimeout)
}

// Unbuffered keeps a write out of the client's buffer: see [onserver.Unbuffered].
func (o *Origin) Unbuffered(ctx context.Context, write func(context.Context) error) error {
	return onserver.Unbuffered(ctx, o.js.Conn(), o.js.Options().DefaultTimeout, write, nats.ErrDisconnected, nats.ErrConnectionClosed)
}

// Check returns an error if the bucket does not exist or cannot be replicated.
func (o *Origin) Check(ctx context.Context) error {
	if _, err := o.Client(ctx); err != nil {
		return err
	}
	stream, err := o.streamConfig(ctx)
	if err != nil {
		return err
	}
	_, err = layoutOf(stream, nil)
	return err
}

// Client returns the client's handle of the bucket.
func (o *Origin) Client(ctx context.Context) (jetstream.KeyValue, error) {
	if b := o.client.Load(); b != nil {
		return *b, nil
	}
	b, err := lookup(ctx, o.js.Conn(), o.name, func(ctx context.Context) (jetstream.KeyValue, error) {
		return o.js.KeyValue(ctx, o.name)
	})
	if err != nil {
		return nil, err
	}
	o.client.Store(&b)
	return b, nil
}

func (o *Origin) streamConfig(ctx context.Context) (*jetstream.StreamConfig, error) {
	if cfg := o.config.Load(); cfg != nil {
		return cfg, nil
	}
	stream, err := lookup(ctx, o.js.Conn(), o.name, func(ctx context.Context) (jetstream.Stream, error) {
		return o.js.Stream(ctx, streamcfg.StreamPrefix+o.name)
	})
	if err != nil {
		return nil, err
	}
	cfg := &stream.CachedInfo().Config
	o.config.Store(cfg)
	return cfg, nil
}

// WriteMarker deletes or purges a key, and returns the marker's revision, or 0 if that is unknown.
//
// The client's Delete and Purge discard the revision. Without it, waiting for the local bucket
// takes a second round trip, and is impossible behind a mirror. So WriteMarker publishes the same
// message itself, unless the handle is a wrapper, which must see the call, or the arguments are
// invalid.
func (o *Origin) WriteMarker(
	ctx context.Context, b jetstream.KeyValue, key string, purge bool, opts []jetstream.KVDeleteOpt,
) (uint64, error) {
	parsed, err := natsgo.ReadDelete(opts)
	parsed.Purge = parsed.Purge || purge
	valid := err == nil && kv.CheckKey(key) == nil && (parsed.Purge || parsed.TTL <= 0)
	if valid && natsgo.IsOfClient(b) {
		return o.publishMarker(ctx, key, parsed)
	}
	if purge {
		return 0, b.Purge(ctx, key, opts...)
	}
	return 0, b.Delete(ctx, key, opts...)
}

func (o *Origin) publishMarker(ctx context.Context, key string, marker natsgo.DeleteOptions) (uint64, error) {
	stream, err := o.streamConfig(ctx)
	if err != nil {
		return 0, err
	}
	m := nats.NewMsg(WritePrefix(stream, o.js.Options()) + key)
	m.Header.Set(operationHeader, operationDelete)
	if marker.Purge {
		m.Header.Set(operationHeader, operationPurge)
		m.Header.Set(jetstream.MsgRollup, jetstream.MsgRollupSubject)
	}
	if marker.Revision != 0 {
		m.Header.Set(jetstream.ExpectedLastSubjSeqHeader, strconv.FormatUint(marker.Revision, 10))
	}
	var opts []jetstream.PublishOpt
	if marker.TTL > 0 {
		opts = append(opts, jetstream.WithMsgTTL(marker.TTL))
	}
	ack, err := o.js.PublishMsg(ctx, m, opts...)
	if jserr.IsConflict(err) {
		return 0, fmt.Errorf("%w: %w", err, jetstream.ErrKeyRevisionMismatch)
	}
	if err != nil {
		return 0, err
	}
	return ack.Sequence, nil
}

// WritePrefix returns what the client puts before a key to write it.
func WritePrefix(stream *jetstream.StreamConfig, js jetstream.JetStreamOptions) string {
	api := js.APIPrefix
	if js.Domain != "" {
		api = "$JS." + js.Domain + ".API"
	}
	api = strings.TrimSuffix(api, ".") + "."
	bucket := streamcfg.SubjectsOf(stream).Written()
	switch mirror := stream.Mirror; {
	case mirror != nil && mirror.External != nil && mirror.External.APIPrefix != "":
		return mirror.External.APIPrefix + "." + bucket
	case api == "." || api == jetstream.DefaultAPIPrefix:
		return bucket
	}
	return api + bucket
}

// APIPrefix returns the beginning of the subjects of the JetStream API, without a final dot.
func APIPrefix(o jetstream.JetStreamOptions) string {
	if o.Domain != "" {
		return "$JS." + o.Domain + ".API"
	}
	return strings.TrimSuffix(cmp.Or(o.APIPrefix, jetstream.DefaultAPIPrefix), ".")
}
