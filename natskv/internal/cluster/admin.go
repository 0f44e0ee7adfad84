package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/replica"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// ofBuckets selects the streams that accept writes of keys, which mirrors do not.
var ofBuckets = jetstream.WithStreamListSubject(streamcfg.SubjectOf("*", ">"))

func (r *remote) Names(ctx context.Context) ([]string, error) {
	names, err := retry(ctx, r, "STREAM.NAMES", func(ctx context.Context) (names []string, err error) {
		list := r.js.StreamNames(ctx, ofBuckets)
		for stream := range list.Name() {
			if name, ok := strings.CutPrefix(stream, streamcfg.StreamPrefix); ok && streamcfg.ValidName(name) {
				names = append(names, name)
			}
		}
		return names, list.Err()
	})
	if err != nil {
		return nil, listError(err)
	}
	slices.Sort(names)
	return names, nil
}

func (r *remote) Configs(ctx context.Context) ([]kv.Config, error) {
	configs, err := retry(ctx, r, "STREAM.LIST", func(ctx context.Context) (configs []kv.Config, err error) {
		list := r.js.ListStreams(ctx, ofBuckets)
		for info := range list.Info() {
			if cfg, err := configOf(&info.Config); err == nil {
				configs = append(configs, cfg)
			}
		}
		return configs, list.Err()
	})
	if err != nil {
		return nil, listError(err)
	}
	slices.SortFunc(configs, func(a, b kv.Config) int { return cmp.Compare(a.Bucket, b.Bucket) })
	return configs, nil
}

func listError(err error) error {
	if isInterruption(err) {
		return err
	}
	return fmt.Errorf("kv: list buckets: %w", err)
}

func (r *remote) Create(ctx context.Context, cfg kv.Config) error {
	const op = "create bucket"
	if err := checkConfig(op, cfg); err != nil {
		return err
	}
	_, err := r.info(ctx, cfg.Bucket)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = r.createStream(ctx, op, cfg)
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
	return r.Follow(ctx, cfg.Bucket)
}

// createStream creates the stream of a bucket. Only a single server gets one replica by default.
func (r *remote) createStream(ctx context.Context, op string, cfg kv.Config) error {
	stream := newStream(cfg, r.wantedReplicas())
	send := func(ctx context.Context) (jetstream.Stream, error) { return r.js.CreateStream(ctx, stream) }
	err := r.change(ctx, op, cfg.Bucket, "STREAM.CREATE.", send)
	if r.Replicas != 0 || !r.isSingleServer(ctx, stream, err) {
		return err
	}
	stream.Replicas = 1
	return r.change(ctx, op, cfg.Bucket, "STREAM.CREATE.", send)
}

// change sends an idempotent request that changes the stream of a bucket.
func (r *remote) change(ctx context.Context, op, name, api string, send func(context.Context) (jetstream.Stream, error)) error {
	if err := r.interruption(ctx); err != nil {
		return err
	}
	_, err := retry(ctx, r, api+streamName(name), send)
	if isInterruption(err) {
		return outcomeUnknown(op, name, err)
	}
	return err
}

func (r *remote) Configure(ctx context.Context, cfg kv.Config) error {
	const op = "update bucket"
	if err := checkConfig(op, cfg); err != nil {
		return err
	}
	if err := r.edit(ctx, op, cfg.Bucket, func(s *jetstream.StreamConfig) { configure(s, cfg) }); err != nil {
		return bucketError(op, cfg.Bucket, err)
	}
	if b := r.opened(cfg.Bucket); b != nil {
		b.changes.raise()
		if err := b.settle(ctx, &b.changes); isInterruption(err) {
			return outcomeUnknown(op, cfg.Bucket, err)
		}
	}
	return nil
}

// edit changes a stream. The server has no conditional update, so concurrent edits can be lost.
func (r *remote) edit(ctx context.Context, op, name string, change func(*jetstream.StreamConfig)) error {
	unlock, err := r.lock(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	info, err := r.info(ctx, name)
	if err != nil {
		return err
	}
	change(&info.Config)
	defer r.announce(name, noticeChanged)
	return r.change(ctx, op, name, "STREAM.UPDATE.", func(ctx context.Context) (jetstream.Stream, error) {
		return r.js.UpdateStream(ctx, info.Config)
	})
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

// deleteStream deletes the stream of a bucket. It repeats a request without a response only while
// the stream is the same, so that it does not delete a successor.
func (r *remote) deleteStream(ctx context.Context, op, name string) error {
	target, err := r.info(ctx, name)
	if err != nil {
		return err
	}
	send := func(ctx context.Context) (any, error) { return nil, r.js.DeleteStream(ctx, streamName(name)) }
	for timeout := firstTimeout; ; timeout = longer(timeout) {
		_, err := request(ctx, r, "STREAM.DELETE."+streamName(name), timeout, send)
		if errors.Is(err, jetstream.ErrStreamNotFound) && timeout > firstTimeout {
			return nil
		}
		if !errors.Is(err, errNoResponse) && !hasCode(err, codeUnavailable) {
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
