package natsplace

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv"
)

// configureStream creates or updates a bucket as a stream, because jetstream.KeyValueConfig has no
// discard policy.
func (p *Place) configureStream(ctx context.Context, op kvtest.Op) string {
	streams, ok := p.manager.(jetstream.StreamManager)
	if !ok {
		return kvtest.Unsupported
	}
	configure := streams.CreateOrUpdateStream
	switch op.Do {
	case "create-bucket":
		configure = streams.CreateStream
	case "update-bucket":
		configure = streams.UpdateStream
	}
	cfg := op.Config()
	cfg.Bucket = p.name(op)
	cfg.History = max(cfg.History, 1)
	stream := natskv.StreamOfConfig(cfg)
	stream.Storage = p.Storage

	_, err := configure(ctx, stream)
	switch {
	case errors.Is(err, jetstream.ErrStreamNameAlreadyInUse):
		return kvtest.ErrorAnswer(kv.ErrBucketExists)
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return kvtest.ErrorAnswer(kv.ErrBucketNotFound)
	case err != nil:
		return kvtest.ErrorAnswer(natskv.Cause(err))
	}
	p.noteCreated(cfg.Bucket)
	return kvtest.DoneAnswer(nil)
}
