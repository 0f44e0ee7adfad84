package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

func (r *remote) Create(ctx context.Context, cfg kv.Config) error {
	const op = "create bucket"
	if err := checkConfig(op, cfg); err != nil {
		return err
	}
	created := false
	_, err := r.info(ctx, cfg.Bucket)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = r.createStream(ctx, op, cfg)
		created = err == nil
		if b := r.opened(cfg.Bucket); b != nil {
			b.replicator.Doubt()
		}
	}
	if err != nil && !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return bucketError(op, cfg.Bucket, err)
	}
	if b := r.opened(cfg.Bucket); b != nil {
		b.changes.raise() // the caller compares configurations
	}
	err = r.followNew(ctx, cfg.Bucket)
	switch {
	case err == nil, !created:
		return err
	case isInterruption(err):
		return outcomeUnknown(op, cfg.Bucket, fmt.Errorf("the bucket was created, but not opened: %w", err))
	}
	return fmt.Errorf("%w (the bucket was created)", err)
}

// followNew is Follow for a stream that may have been created a moment ago. A member of a cluster
// can still report such a stream as missing, so only a lasting absence means that it has been
// deleted again.
func (r *remote) followNew(ctx context.Context, name string) error {
	const maxRetries = 25
	for retries := 0; ; retries++ {
		err := r.Follow(ctx, name)
		if !errors.Is(err, kv.ErrBucketNotFound) || retries == maxRetries {
			return err
		}
		if err := r.pause(ctx, retryPause); err != nil {
			return err
		}
	}
}

// createStream creates the stream of a bucket. Only a single server gets one replica by default.
func (r *remote) createStream(ctx context.Context, op string, cfg kv.Config) error {
	stream := newStream(cfg, r.wantedReplicas())
	send := func(ctx context.Context) (jetstream.Stream, error) { return r.js.CreateStream(ctx, stream) }
	err := r.create(ctx, op, cfg.Bucket, send)
	if r.Replicas != 0 || !r.isSingleServer(ctx, stream, err) {
		return err
	}
	stream.Replicas = 1
	return r.create(ctx, op, cfg.Bucket, send)
}

// create sends an idempotent request that creates the stream of a bucket.
func (r *remote) create(ctx context.Context, op, name string, send func(context.Context) (jetstream.Stream, error)) error {
	if err := r.interruption(ctx); err != nil {
		return err
	}
	_, err := retry(ctx, r, "STREAM.CREATE."+streamName(name), send)
	return unknownIfInterrupted(op, name, err)
}

// unknownIfInterrupted converts the error of a call that has sent a change.
func unknownIfInterrupted(op, name string, err error) error {
	if isInterruption(err) {
		return outcomeUnknown(op, name, err)
	}
	return err
}

func (r *remote) Configure(ctx context.Context, name string, change func(old kv.Config) (kv.Config, error)) error {
	const op = "update bucket"
	if err := r.reconfigure(ctx, op, name, change); err != nil {
		return bucketError(op, name, err)
	}
	if b := r.opened(name); b != nil {
		b.changes.raise()
		if err := b.settle(ctx, &b.changes); isInterruption(err) {
			return outcomeUnknown(op, name, err)
		}
	}
	return nil
}

// edit changes a stream. The server has no conditional update, so concurrent edits can be lost.
func (r *remote) edit(ctx context.Context, op, name string, change func(*jetstream.StreamConfig) error) error {
	unlock, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	info, err := r.info(ctx, name)
	if err != nil {
		return err
	}
	if streamcfg.IsDraft(&info.Config) { // an update would keep its subject and its single replica
		return unsupported(op, name, "its move is not complete, or its server is restarting")
	}
	if err := change(&info.Config); err != nil {
		return err
	}
	defer r.announce(name, noticeChanged)
	return r.updateStream(ctx, op, name, info)
}

// updateStream gives a stream the configuration in target. Before it repeats the request, it checks
// that the stream has not been recreated, so that it does not change a new bucket of the same name.
func (r *remote) updateStream(ctx context.Context, op, name string, target *jetstream.StreamInfo) error {
	if err := r.interruption(ctx); err != nil {
		return err
	}
	send := func(ctx context.Context) (jetstream.Stream, error) { return r.js.UpdateStream(ctx, target.Config) }
	for attempts := newAttempts(); ; {
		_, err := request(ctx, r, "STREAM.UPDATE."+streamName(name), attempts.timeout, send)
		if !isTransient(err) {
			return unknownIfInterrupted(op, name, err)
		}
		if err := attempts.awaitNext(ctx, r, err); err != nil {
			return unknownIfInterrupted(op, name, err)
		}
		info, err := r.info(ctx, name)
		if err != nil {
			return unknownIfInterrupted(op, name, err)
		}
		if !replica.IdentityOf(info).Matches(replica.IdentityOf(target)) {
			return outcomeUnknown(op, name, "the bucket was recreated during the call")
		}
	}
}

func (r *remote) Delete(ctx context.Context, name string) error {
	const op = "delete bucket"
	unlock, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	err = r.deleteStream(ctx, op, name)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		if b := r.opened(name); b != nil {
			b.deleted.Store(true)
			b.close()
		}
		r.discardStored(name)
	}
	if err == nil {
		r.announce(name, noticeDeleted)
	}
	return bucketError(op, name, err)
}

// deleteStream deletes the stream of a bucket. Before it repeats a request without a response, it
// checks that the stream has not been recreated, so that it does not delete a new bucket of the
// same name.
func (r *remote) deleteStream(ctx context.Context, op, name string) error {
	target, err := r.info(ctx, name)
	if err != nil {
		return err
	}
	send := func(ctx context.Context) (any, error) { return nil, r.js.DeleteStream(ctx, streamName(name)) }
	for n, timeout := 0, firstTimeout; ; n, timeout = n+1, longer(timeout) {
		_, err := request(ctx, r, "STREAM.DELETE."+streamName(name), timeout, send)
		switch {
		case n > 0 && errors.Is(err, jetstream.ErrStreamNotFound):
			return nil
		case n > 0 && isInterruption(err):
			return outcomeUnknown(op, name, err)
		case isUnserved(err) && n < maxUnserved:
		case !errors.Is(err, errNoResponse) && !hasCode(err, codeUnavailable):
			return err
		}
		info, err := r.info(ctx, name)
		if errors.Is(err, jetstream.ErrStreamNotFound) || err == nil && !replica.IdentityOf(info).Matches(replica.IdentityOf(target)) {
			return nil
		}
		if err == nil {
			err = r.pause(ctx, retryPause)
		}
		if err != nil {
			return outcomeUnknown(op, name, err)
		}
	}
}
