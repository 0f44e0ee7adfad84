package hybrid

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// These are the methods that name a stream, a subject or an object store.

func (j *jetStream) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	return route(j, isBucketStream(cfg.Name), func(js jetstream.JetStream) (jetstream.Stream, error) {
		return js.CreateStream(ctx, cfg)
	})
}

func (j *jetStream) UpdateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	return route(j, isBucketStream(cfg.Name), func(js jetstream.JetStream) (jetstream.Stream, error) {
		return js.UpdateStream(ctx, cfg)
	})
}

func (j *jetStream) CreateOrUpdateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	return route(j, isBucketStream(cfg.Name), func(js jetstream.JetStream) (jetstream.Stream, error) {
		return js.CreateOrUpdateStream(ctx, cfg)
	})
}

func (j *jetStream) Stream(ctx context.Context, stream string) (jetstream.Stream, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Stream, error) {
		return js.Stream(ctx, stream)
	})
}

func (j *jetStream) StreamNameBySubject(ctx context.Context, subject string) (string, error) {
	return route(j, isBucketSubject(subject), func(js jetstream.JetStream) (string, error) {
		return js.StreamNameBySubject(ctx, subject)
	})
}

func (j *jetStream) DeleteStream(ctx context.Context, stream string) error {
	return routeError(j, isBucketStream(stream), func(js jetstream.JetStream) error {
		return js.DeleteStream(ctx, stream)
	})
}

func (j *jetStream) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Consumer, error) {
		return js.CreateConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) UpdateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Consumer, error) {
		return js.UpdateConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) CreateOrUpdateConsumer(
	ctx context.Context, stream string, cfg jetstream.ConsumerConfig,
) (jetstream.Consumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Consumer, error) {
		return js.CreateOrUpdateConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) CreatePushConsumer(
	ctx context.Context, stream string, cfg jetstream.ConsumerConfig,
) (jetstream.PushConsumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.PushConsumer, error) {
		return js.CreatePushConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) UpdatePushConsumer(
	ctx context.Context, stream string, cfg jetstream.ConsumerConfig,
) (jetstream.PushConsumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.PushConsumer, error) {
		return js.UpdatePushConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) CreateOrUpdatePushConsumer(
	ctx context.Context, stream string, cfg jetstream.ConsumerConfig,
) (jetstream.PushConsumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.PushConsumer, error) {
		return js.CreateOrUpdatePushConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) OrderedConsumer(
	ctx context.Context, stream string, cfg jetstream.OrderedConsumerConfig,
) (jetstream.Consumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Consumer, error) {
		return js.OrderedConsumer(ctx, stream, cfg)
	})
}

func (j *jetStream) Consumer(ctx context.Context, stream, consumer string) (jetstream.Consumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.Consumer, error) {
		return js.Consumer(ctx, stream, consumer)
	})
}

func (j *jetStream) PushConsumer(ctx context.Context, stream, consumer string) (jetstream.PushConsumer, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (jetstream.PushConsumer, error) {
		return js.PushConsumer(ctx, stream, consumer)
	})
}

func (j *jetStream) DeleteConsumer(ctx context.Context, stream, consumer string) error {
	return routeError(j, isBucketStream(stream), func(js jetstream.JetStream) error {
		return js.DeleteConsumer(ctx, stream, consumer)
	})
}

func (j *jetStream) PauseConsumer(
	ctx context.Context, stream, consumer string, until time.Time,
) (*jetstream.ConsumerPauseResponse, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (*jetstream.ConsumerPauseResponse, error) {
		return js.PauseConsumer(ctx, stream, consumer, until)
	})
}

func (j *jetStream) ResumeConsumer(ctx context.Context, stream, consumer string) (*jetstream.ConsumerPauseResponse, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (*jetstream.ConsumerPauseResponse, error) {
		return js.ResumeConsumer(ctx, stream, consumer)
	})
}

func (j *jetStream) ResetConsumer(ctx context.Context, stream, consumer string) (*jetstream.ConsumerResetResponse, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (*jetstream.ConsumerResetResponse, error) {
		return js.ResetConsumer(ctx, stream, consumer)
	})
}

func (j *jetStream) ResetConsumerToSequence(
	ctx context.Context, stream, consumer string, seq uint64,
) (*jetstream.ConsumerResetResponse, error) {
	return route(j, isBucketStream(stream), func(js jetstream.JetStream) (*jetstream.ConsumerResetResponse, error) {
		return js.ResetConsumerToSequence(ctx, stream, consumer, seq)
	})
}

func (j *jetStream) Publish(
	ctx context.Context, subject string, data []byte, opts ...jetstream.PublishOpt,
) (*jetstream.PubAck, error) {
	return route(j, isBucketSubject(subject), func(js jetstream.JetStream) (*jetstream.PubAck, error) {
		return js.Publish(ctx, subject, data, opts...)
	})
}

func (j *jetStream) PublishMsg(ctx context.Context, msg *nats.Msg, opts ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	return route(j, isBucketMessage(msg), func(js jetstream.JetStream) (*jetstream.PubAck, error) {
		return js.PublishMsg(ctx, msg, opts...)
	})
}

func (j *jetStream) PublishAsync(subject string, data []byte, opts ...jetstream.PublishOpt) (jetstream.PubAckFuture, error) {
	return route(j, isBucketSubject(subject), func(js jetstream.JetStream) (jetstream.PubAckFuture, error) {
		return js.PublishAsync(subject, data, opts...)
	})
}

func (j *jetStream) PublishMsgAsync(msg *nats.Msg, opts ...jetstream.PublishOpt) (jetstream.PubAckFuture, error) {
	return route(j, isBucketMessage(msg), func(js jetstream.JetStream) (jetstream.PubAckFuture, error) {
		return js.PublishMsgAsync(msg, opts...)
	})
}

func (j *jetStream) ObjectStore(ctx context.Context, name string) (jetstream.ObjectStore, error) {
	return route(j, false, func(js jetstream.JetStream) (jetstream.ObjectStore, error) {
		return js.ObjectStore(ctx, name)
	})
}

func (j *jetStream) CreateObjectStore(ctx context.Context, cfg jetstream.ObjectStoreConfig) (jetstream.ObjectStore, error) {
	return route(j, false, func(js jetstream.JetStream) (jetstream.ObjectStore, error) {
		return js.CreateObjectStore(ctx, cfg)
	})
}

func (j *jetStream) UpdateObjectStore(ctx context.Context, cfg jetstream.ObjectStoreConfig) (jetstream.ObjectStore, error) {
	return route(j, false, func(js jetstream.JetStream) (jetstream.ObjectStore, error) {
		return js.UpdateObjectStore(ctx, cfg)
	})
}

func (j *jetStream) CreateOrUpdateObjectStore(
	ctx context.Context, cfg jetstream.ObjectStoreConfig,
) (jetstream.ObjectStore, error) {
	return route(j, false, func(js jetstream.JetStream) (jetstream.ObjectStore, error) {
		return js.CreateOrUpdateObjectStore(ctx, cfg)
	})
}

func (j *jetStream) DeleteObjectStore(ctx context.Context, name string) error {
	return routeError(j, false, func(js jetstream.JetStream) error {
		return js.DeleteObjectStore(ctx, name)
	})
}
